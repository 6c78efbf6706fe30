#!/usr/bin/env bash
# Three brokers with simulated devices, until Ctrl-C. `make example-fleet` runs this.
# Usage: run.sh [BINARY-DIRECTORY [`local up` OPTIONS]]. Set FLEET_STATE to use a persistent state directory.
state=${FLEET_STATE:+$(realpath -m "$FLEET_STATE")}
. "$(dirname "$0")/../common.sh"

need mqtt-operator "run make example-fleet"
need example-fleet "run make example-fleet"
export DUNLIN_STATE=${state:-$work/state}

say "Three brokers start"
cp -r "$example/manifests" .
example-fleet users >manifests/users.yaml
mqtt-operator local up -f manifests "${@:2}" >dunlin.log 2>&1 &
await mqtt-operator local status --wait 5m
mqtt-operator local get mqttcluster fleet -o json >cluster.json

say "The devices connect"
example-fleet run cluster.json "$DUNLIN_STATE/secrets" &

say "Connect your own clients"
mqtt-operator ctl status | grep '^Endpoints' || true

say "Open the console. The link works once, for 15 minutes"
mqtt-operator ctl console --print || true

say "Try these in another terminal. Ctrl-C stops everything"
ctl="$(command -v mqtt-operator) ctl --state $DUNLIN_STATE"
printf '%s\n' "$ctl console" "$ctl trace --client meter-lyon-07" "$ctl clients --by-queue --limit 10"
wait -n
