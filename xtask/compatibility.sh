#!/usr/bin/env bash
# `make check-compatibility`: compares the public interfaces with those of the previous release.
set -euo pipefail
cd "$(dirname "$0")/.."
. e2e/commit.sh
cargo=${CARGO:-cargo}
commit=$(commit_of "$(previous_version)")
check_out "$commit"
export COMPATIBILITY_DIR=$work

"$cargo" build --quiet --workspace --example test-features --bin xtask
# `cargo doc` would check every dependency again. For doctests, Cargo passes rustdoc the libraries that `make test` has built.
RUSTDOC=$PWD/xtask/rustdoc-json.sh "$cargo" test --quiet --doc --workspace
xtask/rustdoc-json.sh --edition=2024 --crate-name dunlin_extension --test sdk/rust/src/lib.rs
"${CARGO_TARGET_DIR:-target}/debug/xtask" compatibility "$work"
