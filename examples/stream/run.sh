#!/usr/bin/env bash
# Publishes over HTTP, replays a stream and uses a consumer group. `make example-stream` runs this.
. "$(dirname "$0")/../common.sh"

need mqtt-operator "run make example-stream"
need curl "install it (apt install curl)"
export DUNLIN_STATE=$work/state
secret=$DUNLIN_STATE/secrets/gateway-mqtt

# post KEY TOPIC PAYLOAD
post() {
  printf 'POST %s %s: ' "$2" "$3"
  curl --silent --show-error --fail --retry 5 --noproxy '*' --cacert "$secret/ca.crt" \
    --user "gateway:$(cat "$secret/password")" --header "Idempotency-Key: $1" --data "$3" \
    --output answer.log --write-out '%{http_code} ' "https://$web/topics/$2?qos=1"
  cat answer.log
}
# receive USER COUNT FILTER
receive() { mqtt-operator ctl subscribe --user "$1" --count "$2" --timeout 60s "$3" 2>&1; }
has_no_lag() { mqtt-operator ctl stream list -o json | grep '"lag": 0'; }

say "Three brokers start"
mkdir manifests
cp "$example"/*.yaml manifests
mqtt-operator local up -f manifests >dunlin.log 2>&1 &
await mqtt-operator local status --wait 20s
await grep 'web (https)' dunlin.log
web=$(awk '/web \(https\)/ {print $3; exit}' dunlin.log)

say "The gateway publishes over HTTP with no subscribers. It repeats its second request"
post one line/1/temp 21.5
post two line/1/count 7
post two line/1/count 7
post three line/2/temp 63.5

say "The backend connects later, and replays the temperatures"
receive backend 2 '$stream/plant/@first/line/+/temp'

say "The gateway lacks the Replay permission"
receive gateway 1 '$stream/plant/@first/line/#' || true

say "The consumer group billing has three pending messages"
mqtt-operator ctl stream list
billing='$share/billing/$stream/plant/line/#'
receive backend 3 "$billing"
await has_no_lag

say "Its next member resumes from that position"
post four line/2/count 8
receive backend 1 "$billing"

say "The group is rewound by an hour"
mqtt-operator ctl stream rewind plant billing --to -1h
receive backend 4 "$billing"

ctl="$(command -v mqtt-operator) ctl --state $DUNLIN_STATE"
linger \
  "$ctl stream read plant --follow" \
  "$(grep -o -m 1 'curl .*' dunlin.log)" \
  "$ctl console"
