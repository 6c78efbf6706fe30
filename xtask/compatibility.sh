#!/usr/bin/env bash
# `make check-compatibility`: compares the public interfaces with those of the previous release.
set -euo pipefail
cd "$(dirname "$0")/.."
. e2e/commit.sh

commit=$(commit_of "$(previous_version)")
check_out "$commit"
"${CARGO:-cargo}" build --quiet --workspace --example test-features --bin xtask
CARGO_MANIFEST_DIR=$PWD/xtask "${CARGO_TARGET_DIR:-target}/debug/xtask" compatibility "$tree"
