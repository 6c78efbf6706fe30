"""aws_device.py PORT LOGIN...: connects with the AWS IoT Device SDK's defaults, and prints each result.

A login is `certificate:username:password`, where any part may be empty.
"""
import os
import queue
import sys

from awsiot import mqtt5_client_builder, mqtt_connection_builder


def build(builder, login, **options):
    stem, username, password = login.split(":")
    options.update(endpoint="127.0.0.1", port=int(sys.argv[1]), ca_filepath="ca.crt")
    options.update(client_id=builder.__name__ + login, username=username or None, password=password or None)
    if stem:
        return builder.mtls_from_path(f"{stem}.crt", f"{stem}.key", **options)
    return builder.new_default_builder(**options)


for login in sys.argv[2:]:
    connection = build(mqtt_connection_builder, login)
    is_connected = connection.connect().exception(60) is None
    events = queue.Queue()
    client = build(mqtt5_client_builder, login, on_lifecycle_connection_success=events.put,
                   on_lifecycle_connection_failure=events.put)
    client.start()
    print(is_connected, events.get(timeout=60).connack_packet.reason_code.name, flush=True)
    client.stop()
# The SDK's threads may outlive the interpreter.
os._exit(0)
