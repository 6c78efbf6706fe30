#!/usr/bin/env bash
# Builds both programs of an earlier version, once, and prints the path of mqtt-broker. mqtt-operator lies beside it.
#   e2e/previous.sh [COMMIT]      by default the last tag before this commit, or else the commit in e2e/PREVIOUS
#   DUNLIN_PREVIOUS_BROKER=PATH   another program, which is taken as it is
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -n "${DUNLIN_PREVIOUS_BROKER:-}" ]; then echo "$DUNLIN_PREVIOUS_BROKER"; exit; fi
cargo=${CARGO:-cargo}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dunlin/previous

named=${1:-$(git describe --tags --abbrev=0 HEAD^ 2>/dev/null || sed 's/#.*//' e2e/PREVIOUS | tr -d '[:space:]')}
commit=$(git rev-parse --verify --quiet "$named^{commit}") || {
	git fetch --quiet --depth 1 origin "$named" 2>/dev/null || true
	commit=$(git rev-parse --verify --quiet "$named^{commit}") || { echo "the version before, $named, is not in this repository: fetch its history (git fetch --unshallow --tags)" >&2; exit 1; }
}

program=$cache/$commit/mqtt-broker
if [ ! -x "$cache/$commit/mqtt-operator" ]; then
	echo "== building the programs of $named ($commit)" >&2
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	git archive "$commit" | tar -x -C "$work"
	(cd "$work" && CARGO_TARGET_DIR=target CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false \
		"$cargo" build --quiet --workspace --bin mqtt-broker --bin mqtt-operator) >&2
	mkdir -p "$cache/$commit"
	for name in mqtt-broker mqtt-operator; do
		cp "$work/target/debug/$name" "$cache/$commit/new"
		mv "$cache/$commit/new" "$cache/$commit/$name"
	done
fi
echo "$program"
