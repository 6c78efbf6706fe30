#!/usr/bin/env bash
# Imports an EMQX installation, and checks its passwords and ACLs. `make example-migration` runs this.
. "$(dirname "$0")/../common.sh"

need mqtt-operator "run make example-migration"
for program in mosquitto_pub mosquitto_sub; do
  need $program "install Mosquitto's clients (apt install mosquitto-clients)"
done
export DUNLIN_STATE=$work/state

# as USER PROGRAM ARGUMENTS. The hashes in emqx/users.csv are those of USER-password.
as() { "$2" -h 127.0.0.1 -p "$port" -V 5 -q 1 -u "$1" -P "$1-password" "${@:3}"; }
fail() { echo "$*" >&2; exit 1; }

say "The import converts EMQX's files"
mqtt-operator import "$example/emqx" --replicas 1

say "A broker starts with the imported manifests"
port=$(free_port 11883)
mqtt-operator local up -f imported --listener-port-base "$port" >dunlin.log 2>&1 &
await mqtt-operator local status --wait 20s

say "The old passwords work"
# The dashboard's session queues every message that is published from now on.
as dashboard mosquitto_sub -c -i dashboard -t 'plant/#' -E || fail "The old password was rejected"
echo "dashboard logs in with its old password"
! as dashboard mosquitto_sub -P wrong -t 'plant/#' -E 2>wrong.log || fail "A wrong password was accepted"
echo "A wrong password is rejected"

say "pump-1 publishes to pump-2's topic, and then to its own"
as pump-1 mosquitto_pub -t plant/pump-2/pressure -m 9.9 2>&1
as pump-1 mosquitto_pub -t plant/pump-1/pressure -m 4.2
first=$(as dashboard mosquitto_sub -c -i dashboard -t 'plant/#' -v -C 1 -W 60) || fail "No message arrived"
echo "dashboard receives $first"
[ "$first" = "plant/pump-1/pressure 4.2" ] || fail "The denied message arrived"
echo "The allowed message arrived, and the denied one did not"

linger \
  "mosquitto_sub -h 127.0.0.1 -p $port -u dashboard -P dashboard-password -t 'plant/#' -v" \
  "mosquitto_pub -h 127.0.0.1 -p $port -u pump-2 -P pump-2-password -t plant/pump-2/pressure -m 3.8" \
  "ls $work/imported"
