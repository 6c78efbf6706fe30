#!/usr/bin/env bash
# Three brokers whose extension turns binary frames into JSON. `make example-extension` runs this.
. "$(dirname "$0")/../common.sh"

need mqtt-operator "run make example-extension"
need cargo "install Rust"
export DUNLIN_STATE=$work/state
wasm=wasm32-unknown-unknown
[ -d "$(cd "$example" && rustc --print target-libdir --target $wasm)" ] ||
  { echo "Rust lacks the target for extensions: run rustup target add $wasm" >&2; exit 127; }

# The messages are retained, so that the dashboard can subscribe later.
report() { printf "$1" | mqtt-operator ctl publish --user sensor-7 --retain plant/sensor-7/raw --file - 2>&1; }
look() {
  printf 'the dashboard receives '
  mqtt-operator ctl subscribe --user dashboard --count 1 --timeout 60s 'plant/+/values' 2>>look.log
}
frame='\x01\x00\xd7\x28\x0c\xe4\x16'
is_fahrenheit() { report "$frame" && look >seen.log && grep -q fahrenheit seen.log; }

say "The module is built, and tested with a frame"
mkdir manifests
cp "$example"/*.yaml manifests
(cd "$example" && cargo build --quiet --locked --release --target $wasm --target-dir "$work/manifests/target")
mqtt-operator ctl extension test -f manifests/extension.yaml --payload-hex "${frame//\\x/}"

say "Three brokers start"
mqtt-operator local up -f manifests >dunlin.log 2>&1 &
await mqtt-operator local status --wait 20s

say "The sensor reports 7 bytes, and then one of them is damaged"
report "$frame"
look
report "${frame/d7/d8}" || true

say "A new version takes over, without a restart"
sed 's/celsius/fahrenheit/' "$example/extension.yaml" >edited && mv edited manifests/extension.yaml
await is_fahrenheit
cat seen.log
await mqtt-operator local status --wait 20s

say "The extensions"
mqtt-operator ctl extension list

ctl="$(command -v mqtt-operator) ctl --state $DUNLIN_STATE"
linger \
  "$ctl publish --user sensor-7 plant/sensor-7/raw hello" \
  "$ctl console" \
  "(cd $example && cargo build --release --target $wasm --target-dir $work/manifests/target)  # after an edit of src/lib.rs"
