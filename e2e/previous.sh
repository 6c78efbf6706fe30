#!/usr/bin/env bash
# Builds both programs of an earlier version, once, and prints the path of mqtt-broker. mqtt-operator lies beside it.
#   e2e/previous.sh [COMMIT]      by default the last tag before this commit, or else the commit in e2e/PREVIOUS
#   e2e/previous.sh --if-built    builds and fetches nothing, and fails if the programs are not there
#   DUNLIN_PREVIOUS_BROKER=PATH   another program, which is taken as it is
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -n "${DUNLIN_PREVIOUS_BROKER:-}" ]; then echo "$DUNLIN_PREVIOUS_BROKER"; exit; fi
. e2e/commit.sh
builds=yes
if [ "${1:-}" = --if-built ]; then builds=; shift; fi

named=${1:-$(previous_version)}
if [ -n "$builds" ]; then commit=$(commit_of "$named"); else commit=$(git rev-parse --verify --quiet "$named^{commit}" 2>/dev/null); fi
programs=$cache/previous/$commit
if [ ! -d "$programs" ]; then
	[ -n "$builds" ] || exit 1
	echo "== building the programs of $named" >&2
	# With today's profiles, and with the features of the tests (--examples), most libraries are those that `make test` has built.
	profiles=$(mktemp)
	trap 'rm -f "$profiles"' EXIT
	sed -n '/^\[profile\.dev\]/,/^$/p' Cargo.toml >"$profiles"
	CARGO_INCREMENTAL=0 build_commit "$commit" debug "$programs" --config "$profiles" --examples --bin mqtt-broker --bin mqtt-operator
fi
echo "$programs/mqtt-broker"
