#!/usr/bin/env bash
# `make test`: the tests that need no Kubernetes cluster. It downloads only crates, and skips a test whose optional tool is missing.
#   SLOW=1                    includes the slow tests, the simulation, the fuzz targets and mqtt-bench, as CRATE and ONLY do
#   SLOW=only                 runs only those
#   TIER=1, TIER=2            as SLOW=1, but without or with only e2e/second-tier-tests.txt
#   CRATE=broker-core         builds and runs the tests of this crate only
#   ONLY="retained will"      runs only tests whose names contain one of these words
#   DUNLIN_TEST_REQUIRE=all   fails a test whose optional tool is missing
set -euo pipefail
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
target=${CARGO_TARGET_DIR:-target}; mkdir -p "$target/tests"; target=$(cd "$target" && pwd)

echo "== building"
packages=(--workspace --bins)
read -ra words <<<"${ONLY:-}"
slow=${SLOW:-}; slow=${slow#0}${CRATE:-}${ONLY:-}${TIER:-}
# select_tests PREFIX LIST...: adds a filter for each line of the lists.
select_tests() { mapfile -t -O ${#words[@]} words < <(sed -n "s/^[^#]/$1&/p" "${@:2}"); }
case ${TIER:-} in
'') ;;
1) select_tests --skip= e2e/second-tier-tests.txt ;;
2) select_tests '' e2e/second-tier-tests.txt ;;
*) echo "TIER must be 1 or 2" >&2; exit 2 ;;
esac
if [ -z "$slow" ]; then
	packages+=(--exclude broker-sim --exclude broker-fuzz --exclude mqtt-bench)
	select_tests --skip= e2e/slow-tests.txt e2e/second-tier-tests.txt
elif [ "${SLOW:-}" = only ]; then
	words+=(e2e/sim/ e2e/fuzz/ e2e/bench/)
	select_tests '' e2e/slow-tests.txt e2e/second-tier-tests.txt
fi
[ -z "${CRATE:-}" ] || packages=(--package "$CRATE" --package workspace-features)
# The tests of these crates start the binaries of other crates.
case ${CRATE:-} in e2e | operator) "$cargo" build --workspace --bins --example test-features ;; esac
"$cargo" build "${packages[@]}" --tests --message-format json-render-diagnostics >"$target/tests/build.json"
"$cargo" build --quiet --workspace --bin run-tests --example test-features
# Some tests run cargo on the examples, as a user would.
unset RUSTC_WORKSPACE_WRAPPER
echo "== built in $SECONDS s"

if previous=$(./e2e/previous.sh --if-built); then export DUNLIN_PREVIOUS_BROKER=$previous; fi
if [ -n "$slow" ] && ./e2e/apiserver.sh available && grep -q '"name":"test_kit"' "$target/tests/build.json"; then
	echo "== starting a Kubernetes API server"
	api=$(mktemp -d)
	trap './e2e/apiserver.sh stop "$api"; rm -rf "$api"' EXIT
	./e2e/apiserver.sh start "$api"
	export DUNLIN_TEST_APISERVER=$api/kubeconfig
fi

# Parallel tests open more sockets than the usual soft limit of 1,024.
ulimit -Sn hard 2>/dev/null || true
INSTA_WORKSPACE_ROOT=$PWD "$target/debug/run-tests" "$target/tests" "${words[@]}"
[ -n "$slow" ] || echo "The slow tests were not run: make test SLOW=1 includes them."
