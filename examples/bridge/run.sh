#!/usr/bin/env bash
# A bridge to Mosquitto, in both directions and through an outage. `make example-bridge` runs this.
. "$(dirname "$0")/../common.sh"

PATH=$PATH:/usr/sbin
need mqtt-broker "run make example-bridge"
for program in mosquitto mosquitto_pub mosquitto_sub; do
  need $program "install Mosquitto (apt install mosquitto mosquitto-clients)"
done
plant=$(free_port 11883)
headquarters=$(free_port $((plant + 1)))
sed "s/= 1883/= $plant/; s/:1884/:$headquarters/" "$example/broker.toml" >broker.toml
printf 'listener %s 127.0.0.1\nallow_anonymous true\n' "$headquarters" >mosquitto.conf

start_mosquitto() {
  mosquitto -c mosquitto.conf >>mosquitto.log 2>&1 &
  mosquitto=$!
  await mosquitto_sub -h 127.0.0.1 -p "$headquarters" -t ready -E
}
# The messages are retained, so a subscriber that comes later still gets them.
publish() {
  mosquitto_pub -h 127.0.0.1 -p "${!1}" -q 1 -r -t "$2" -m "$3"
  echo "$1 publishes $2 $3"
}
receive() { mosquitto_sub -h 127.0.0.1 -p "${!1}" -t "$2" -C 1 -W 60 -F "$1 receives %t %p" || exit 1; }
is_linked() { [ "$(mosquitto_sub -h 127.0.0.1 -p "$plant" -t bridge/state -C 1 -W 1)" = 1 ]; }

say "Mosquitto starts at headquarters, and Dunlin at the plant"
start_mosquitto
mqtt-broker run --config broker.toml >dunlin.log 2>&1 &
await is_linked

say "Telemetry goes out, and commands come in"
publish plant telemetry/pump-1 21.5
receive headquarters plant-7/telemetry/pump-1
publish headquarters plant-7/commands/pump-1 stop
receive plant commands/pump-1

say "Mosquitto stops, so the next message waits on the plant's disk"
stop "$mosquitto"
publish plant telemetry/pump-2 63.5

say "Mosquitto starts again"
start_mosquitto
receive headquarters plant-7/telemetry/pump-2

linger \
  "mosquitto_sub -h 127.0.0.1 -p $headquarters -t 'plant-7/#' -v" \
  "mosquitto_pub -h 127.0.0.1 -p $plant -t telemetry/pump-3 -m 40"
