#!/usr/bin/env bash
# `make check-compatibility`: compares the public interfaces with those of each release since they became stable.
set -euo pipefail
cd "$(dirname "$0")/.."
. e2e/commit.sh
cargo=${CARGO:-cargo}
# The releases before the previous one: 0.2.0.
earlier=(0f1eac11)

COMPATIBILITY_DIR=$(mktemp -d)
export COMPATIBILITY_DIR
trap 'rm -rf "$COMPATIBILITY_DIR"' EXIT
baselines=("$(previous_version)" "${earlier[@]}")
for baseline in "${baselines[@]}"; do
	commit=$(commit_of "$baseline") work=$COMPATIBILITY_DIR/baselines/$baseline
	mkdir -p "$work/release"
	git archive "$commit" | tar -x -C "$work/release"
	ln -s "$COMPATIBILITY_DIR/new" "$work/new"
done

"$cargo" build --quiet --workspace --example test-features --bin xtask
# `cargo doc` would check every dependency again. For doctests, Cargo passes rustdoc the libraries that `make test` has built.
RUSTDOC=$PWD/xtask/rustdoc-json.sh "$cargo" test --quiet --doc --workspace
xtask/rustdoc-json.sh --edition=2024 --crate-name dunlin_extension --test sdk/rust/src/lib.rs
for baseline in "${baselines[@]}"; do
	echo "== comparing with $baseline"
	"${CARGO_TARGET_DIR:-target}/debug/xtask" compatibility "$COMPATIBILITY_DIR/baselines/$baseline"
done
