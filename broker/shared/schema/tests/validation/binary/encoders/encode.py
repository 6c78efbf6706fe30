"""encode.py FORMAT SCHEMA VALUE OURS: checks that OURS holds the value, and prints its own encodings.

SCHEMA and VALUE are files. OURS and the printed lines are Base64.
"""

import base64
import io
import json
import sys
import tempfile
from importlib.resources import files
from pathlib import Path


def protobuf(name, value, ours):
    from google.protobuf import descriptor_pb2, json_format, message_factory
    from grpc_tools import protoc

    with tempfile.NamedTemporaryFile() as out:
        well_known = files("grpc_tools") / "_proto"
        flags = ["-I.", f"-I{well_known}", "--include_imports", f"--descriptor_set_out={out.name}"]
        assert protoc.main(["protoc", *flags, name]) == 0
        descriptors = out.read()
    classes = message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(descriptors).file)
    message = classes["plant.Reading"]()
    # Protobuf's own JSON has other forms for these two.
    message.raw = value.pop("raw").encode()
    message.at.MergeFrom(type(message.at)(**value.pop("at")))
    json_format.ParseDict(value, message)
    assert message.FromString(ours) == message, message.FromString(ours)
    return descriptors, message.SerializeToString()


def avro(name, value, ours):
    from avro import datafile, schema
    from avro.io import BinaryDecoder, BinaryEncoder, DatumReader, DatumWriter

    # Removing the logical types keeps their values primitive, but changes the fingerprint.
    declared = schema.parse(Path(name).read_text())
    plain = schema.parse(declared.canonical_form)
    for key in "raw", "price", "tag":
        value[key] = value[key].encode()
    assert DatumReader(plain).read(BinaryDecoder(io.BytesIO(ours))) == value
    datum, container = io.BytesIO(), io.BytesIO()
    DatumWriter(plain).write(value, BinaryEncoder(datum))
    writer = datafile.DataFileWriter(container, DatumWriter(), plain)
    writer.append(value)
    writer.flush()
    objects = [b"\xc3\x01" + of.fingerprint() + datum.getvalue() for of in (declared, plain)]
    return datum.getvalue(), *objects, container.getvalue()


encoder = {"protobuf": protobuf, "avro": avro}[sys.argv[1]]
for encoding in encoder(sys.argv[2], json.loads(Path(sys.argv[3]).read_bytes()), base64.b64decode(sys.argv[4])):
    print(base64.b64encode(encoding).decode())
