#!/usr/bin/env bash
# `make install-test`: installs the binaries from this repository's last commit by its git URL, into target/installed. Then it runs
# a cluster in a directory outside the checkout, and sends a message with the commands that the operator prints.
set -euo pipefail
cd "$(dirname "$0")/../.."
. e2e/install/expect.sh
target=${CARGO_TARGET_DIR:-target}; mkdir -p "$target"; target=$(cd "$target" && pwd)
command -v mosquitto_pub >/dev/null || { echo "make install-test needs mosquitto_pub and mosquitto_sub on PATH" >&2; exit 1; }

# Cargo would treat workspace crates from an earlier commit as up to date. Dependencies are kept.
"${CARGO:-cargo}" clean --quiet --workspace --profile quick --target-dir "$target/installed/build"
"${CARGO:-cargo}" install --quiet --force --locked --profile quick --root "$target/installed" --target-dir "$target/installed/build" \
	--git "file://$PWD" --rev "$(git rev-parse HEAD)" operator broker
ln -sf mqtt-operator "$target/installed/bin/kubectl-mqtt"
export PATH=$target/installed/bin:$PATH

work=$(mktemp -d)
trap 'status=$?; kill $(jobs -p) 2>/dev/null || true; wait; [ $status = 0 ] || cat "$work/printed"; rm -rf "$work"' EXIT
cp -r examples/quickstart "$work/manifests"
cd "$work"
mqtt-operator local up -f manifests >printed 2>&1 &
eventually grep -q 'mosquitto_pub ' printed
mqtt-operator local status --wait 60s >/dev/null

bash -c "$(grep -om1 'mosquitto_pub .*' printed) -q 1 --retain"
expect "the installed programs carry a message" 1 "$(bash -c "$(grep -om1 'mosquitto_sub .*' printed) -C 1 -W 20" | wc -l)"
kubectl-mqtt status >/dev/null
expect "an image names the broker's version" "mqtt-broker 9.9.9" "$(DUNLIN_VERSION=9.9.9 mqtt-broker --version)"
mqtt-operator local down >/dev/null
