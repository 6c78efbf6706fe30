#!/usr/bin/env bash
# `make test-full`: the second tier of tests, with unoptimised binaries. A part that fails does not stop the others.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}; mkdir -p "$target"; target=$(cd "$target" && pwd)
build=("${CARGO:-cargo}" build --quiet --workspace --example test-features)
failed=()

# part NAME COMMAND...
part() {
	local began=$SECONDS verdict=ok
	echo "== $1"
	"${@:2}" || { verdict=FAILED; failed+=("$1"); }
	echo "== $1: $verdict after $((SECONDS - began)) s"
}

# Optimising this one crate takes a minute, and makes the seeds three times as fast.
simulation() {
	"${build[@]}" --bin broker-sim --config profile.dev.package.broker-sim.opt-level=2 &&
		make --silent sim model SEEDS=200 BINARIES="$target/debug"
}

"${build[@]}" --bins
./e2e/previous.sh >/dev/null
part 'slowest tests' make --silent test TIER=2
part 'scenarios on kind' make --silent e2e BINARIES="$target/debug" E2E_EDITS=20 E2E_SMOKE=0 E2E_KEEP=0 E2E_ONLY=
part 'air-gapped installation' env BINARIES="$target/debug" ./e2e/install/bundle.sh
part simulation simulation
part rustdoc make --silent check-rustdoc
part 'build without drivers' make --silent check-without-drivers
[ ${#failed[@]} = 0 ] || { printf 'FAILED %s\n' "${failed[@]}"; exit 1; }
