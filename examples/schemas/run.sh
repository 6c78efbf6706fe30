#!/usr/bin/env bash
# Three brokers that check JSON, and turn Protobuf into JSON. `make example-schemas` runs this.
. "$(dirname "$0")/../common.sh"

need mqtt-operator "run make example-schemas"
export DUNLIN_STATE=$work/state

# The messages are retained, so that the dashboard can subscribe later.
report() { mqtt-operator ctl publish --user pump-1 --retain "devices/pump-1/$1" "${@:2}" 2>&1; }
look() {
  printf 'the dashboard receives '
  mqtt-operator ctl subscribe --user dashboard --count 1 --timeout 60s "devices/+/$1" 2>>look.log
}
is_refused() { ! mqtt-operator ctl why schema telemetry >why.log && grep -q Incompatible why.log; }

say "Three brokers start"
mkdir manifests
cp "$example"/*.yaml manifests
mqtt-operator local up -f manifests >dunlin.log 2>&1 &
await mqtt-operator local status --wait 20s

say "The pump reports 21.5 degrees, and then 250"
report telemetry '{"temperature": 21.5}'
report telemetry '{"temperature": 250}' || true
look telemetry

say "The pump reports 8 bytes of Protobuf, and then only 6 of them"
printf '\x08\x2a\x12\x04open' | report flow --file -
printf '\x08\x2a\x12\x04op' | report flow --file - || true
look flow

say "A second version needs a field that today's pumps don't send"
cat >>manifests/telemetry.yaml <<EOF
    - version: 2
      jsonSchema: {type: object, required: [temperature, unit]}
EOF
await is_refused
cat why.log
cp "$example/telemetry.yaml" manifests
await mqtt-operator local status --wait 20s

say "The schemas"
mqtt-operator ctl schema list

ctl="$(command -v mqtt-operator) ctl --state $DUNLIN_STATE"
linger \
  "$ctl publish --user pump-1 devices/pump-1/telemetry '{\"temperature\": \"warm\"}'" \
  "$ctl console" \
  "\${EDITOR:-vi} $work/manifests/telemetry.yaml"
