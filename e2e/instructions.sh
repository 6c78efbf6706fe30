#!/usr/bin/env bash
# `make bench-instructions`: compares instruction counts per message and connection with another commit.
#   e2e/instructions.sh [COMMIT]   by default the previous version. Its release build is kept in the user's cache directory.
set -euo pipefail
cd "$(dirname "$0")/.."
. e2e/commit.sh
command -v valgrind >/dev/null || { echo "make bench-instructions needs valgrind: apt install valgrind" >&2; exit 1; }
commit=$(commit_of "${1:-$(previous_version)}")
target=${CARGO_TARGET_DIR:-target}

"${CARGO:-cargo}" build --workspace --release --bin mqtt-broker --bin mqtt-bench
if [ ! -d "$cache/release/$commit" ]; then
	echo "== building the broker of $commit" >&2
	check_out "$commit"
	build_tree release "$cache/release/$commit" --release --bin mqtt-broker
fi
"$target/release/mqtt-bench" instructions --forwarded --binaries "$target/release" --beside "$cache/release/$commit"
