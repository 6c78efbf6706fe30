#!/usr/bin/env bash
# Builds an earlier version once, and prints the path of its mqtt-broker. The same directory holds mqtt-operator, kubectl-mqtt
# and frames.wasm, the example extension.
#   e2e/previous.sh [COMMIT]      by default the last tag before this commit, or else the commit in e2e/PREVIOUS
#   e2e/previous.sh --if-built    builds and fetches nothing, and fails if the binaries are not there
#   DUNLIN_PREVIOUS_BROKER=PATH   use this binary instead
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -n "${DUNLIN_PREVIOUS_BROKER:-}" ]; then echo "$DUNLIN_PREVIOUS_BROKER"; exit; fi
. e2e/commit.sh
cargo=${CARGO:-cargo} wasm=wasm32-unknown-unknown

if [ "${1:-}" = --if-built ]; then
	commit=$(git rev-parse --verify --quiet "${2:-$(previous_version)}^{commit}" 2>/dev/null)
	[ -d "$cache/previous/$commit" ] && echo "$cache/previous/$commit/mqtt-broker"
	exit
fi

commit=$(commit_of "${1:-$(previous_version)}")
programs=$cache/previous/$commit
check_out "$commit"
if [ ! -d "$programs" ]; then
	echo "== building the binaries of $commit" >&2
	# Today's profile builds faster, and shares the libraries whose version has not changed.
	sed -n '/^\[profile\.dev\]/,/^$/p' Cargo.toml >"$tree/profile.toml"
	# From 0.5.0, the plugin is the operator under another name.
	plugin=(); [ ! -e "$tree/operator/src/kubectl_mqtt.rs" ] || plugin=(--bin kubectl-mqtt)
	# No test opens the old console.
	mkdir "$tree/page" && touch "$tree/page/index.html"
	DUNLIN_CONSOLE_DIR=$tree/page CARGO_INCREMENTAL=0 \
		build_tree debug "$programs" --config profile.toml --bin mqtt-broker --bin mqtt-operator "${plugin[@]}"
fi
[ -e "$programs/kubectl-mqtt" ] || ln -s mqtt-operator "$programs/kubectl-mqtt"
if [ ! -f "$programs/frames.wasm" ] && [ -d "$tree/examples/extension" ] && [ -d "$(rustc --print target-libdir --target $wasm)" ]; then
	RUSTC_WORKSPACE_WRAPPER= "$cargo" build --quiet --locked --release --target $wasm \
		--manifest-path "$tree/examples/extension/Cargo.toml" --target-dir "$tree/target" >&2
	cp "$tree/target/$wasm/release/frames.wasm" "$programs"
fi
echo "$programs/mqtt-broker"
