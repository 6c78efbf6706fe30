#!/usr/bin/env bash
# `make test`: every test that needs no Kubernetes cluster. It fetches nothing but crates. A test whose program is missing is left out.
#   CRATE=broker-core         builds and runs the tests of this crate only
#   ONLY="retained will"      runs only tests whose names contain one of these words
#   DUNLIN_TEST_REQUIRE=all   a test that would be left out fails
set -euo pipefail
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
target=${CARGO_TARGET_DIR:-target}; mkdir -p "$target/tests"; target=$(cd "$target" && pwd)

echo "== building"
packages=(--workspace --bins)
[ -z "${CRATE:-}" ] || packages=(--package "$CRATE" --package workspace-features)
# The tests of these crates start the binaries of other crates.
case ${CRATE:-} in e2e | operator) "$cargo" build --workspace --bins --example test-features ;; esac
"$cargo" build "${packages[@]}" --tests --message-format json-render-diagnostics >"$target/tests/build.json"
"$cargo" build --quiet --workspace --bin run-tests --example test-features
# Some tests run cargo on the examples, as a user would.
unset RUSTC_WORKSPACE_WRAPPER
echo "== built in $SECONDS s"

if previous=$(./e2e/previous.sh --if-built); then export DUNLIN_PREVIOUS_BROKER=$previous; fi
if ./e2e/apiserver.sh available && grep -q '"name":"test_kit"' "$target/tests/build.json"; then
	echo "== starting a Kubernetes API server"
	api=$(mktemp -d)
	trap './e2e/apiserver.sh stop "$api"; rm -rf "$api"' EXIT
	./e2e/apiserver.sh start "$api"
	export DUNLIN_TEST_APISERVER=$api/kubeconfig
fi

# Tests that run side by side hold more sockets than the usual soft limit of 1,024.
ulimit -Sn hard 2>/dev/null || true
read -ra words <<<"${ONLY:-}"
INSTA_WORKSPACE_ROOT=$PWD "$target/debug/run-tests" "$target/tests" "${words[@]}"
