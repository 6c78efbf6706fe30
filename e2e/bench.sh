#!/usr/bin/env bash
# `make bench`: runs the benchmarks in docs/reference/benchmarks.md on loopback.
#   e2e/bench.sh [compare [ARGUMENTS of `mqtt-bench compare`] | cluster [ARGUMENTS of `mqtt-bench cluster`] | overload [ARGUMENTS of `mqtt-bench overload`] | queued [ARGUMENTS of `mqtt-bench queued`] | interest [ARGUMENTS of `mqtt-bench interest`] | identity [ARGUMENTS of `mqtt-bench identity`] | storm [ARGUMENTS of `mqtt-bench storm`] | integrations [ARGUMENTS of `mqtt-bench integrations`] | schemas [ARGUMENTS of `mqtt-bench schemas`] | extensions [ARGUMENTS of `mqtt-bench extensions`] | revocation [ARGUMENTS of `mqtt-bench revocation`] | clients [ARGUMENTS of `mqtt-bench clients`] | fleet [ARGUMENTS of `mqtt-bench fleet`] | streams [ARGUMENTS of `mqtt-bench streams`] | capacity [ARGUMENTS of `mqtt-bench capacity`] | operator [ARGUMENTS of `dunlin-e2e bench`]]
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
part=${1:-all}
[ $# -eq 0 ] || shift
compare() { "$target/release/mqtt-bench" compare --binaries "$target/release" "$@"; }
cluster() { "$target/release/mqtt-bench" cluster --binaries "$target/release" "$@"; }
queued() { "$target/release/mqtt-bench" queued --binaries "$target/release" "$@"; }
interest() { "$target/release/mqtt-bench" interest --binaries "$target/release" "$@"; }
identity() { ./e2e/tools.sh; "$target/release/mqtt-bench" identity --binaries "$target/release" "$@"; }
storm() { "$target/release/mqtt-bench" storm --binaries "$target/release" "$@"; }
integrations() { ./e2e/tools.sh; "$target/release/mqtt-bench" integrations --binaries "$target/release" "$@"; }
schemas() { "$target/release/mqtt-bench" schemas --binaries "$target/release" "$@"; }
extensions() { "$target/release/mqtt-bench" extensions --binaries "$target/release" "$@"; }
revocation() { "$target/release/mqtt-bench" revocation --binaries "$target/release" "$@"; }
clients() { "$target/release/mqtt-bench" clients --binaries "$target/release" "$@"; }
fleet() { "$target/release/mqtt-bench" fleet --binaries "$target/release" "$@"; }
streams() { ./e2e/tools.sh; "$target/release/mqtt-bench" streams --binaries "$target/release" "$@"; }
# Not part of `all`: it rewrites the measurements compiled into `mqtt-operator plan`, and the capacity guide's table.
capacity() { "$target/release/mqtt-bench" capacity --binaries "$target/release" --file operator/core/src/capacity/figures.json "$@" && "${CARGO:-cargo}" build --quiet --workspace --examples --bin xtask && "$target/debug/xtask" crds; }
operator() { "$target/release/dunlin-e2e" bench --binaries "$target/release" "$@"; }
case $part in
all) compare && cluster && queued --resident-max 300000000 --restart-max 5 && interest --known-max 2 && identity && storm && integrations && schemas && extensions && revocation --closed-max 2 && clients --page-max 200 --wait-max 50 && fleet && streams && operator ;;
compare) compare "$@" ;;
cluster) cluster "$@" ;;
queued) queued "$@" ;;
interest) interest "$@" ;;
identity) identity "$@" ;;
storm) storm "$@" ;;
integrations) integrations "$@" ;;
schemas) schemas "$@" ;;
extensions) extensions "$@" ;;
revocation) revocation "$@" ;;
clients) clients "$@" ;;
fleet) fleet "$@" ;;
streams) streams "$@" ;;
overload) "$target/release/mqtt-bench" overload --binaries "$target/release" "$@" ;;
capacity) capacity "$@" ;;
operator) operator "$@" ;;
*) echo "usage: e2e/bench.sh [compare [ARGUMENTS] | cluster [ARGUMENTS] | queued [ARGUMENTS] | interest [ARGUMENTS] | identity [ARGUMENTS] | storm [ARGUMENTS] | integrations [ARGUMENTS] | schemas [ARGUMENTS] | extensions [ARGUMENTS] | revocation [ARGUMENTS] | clients [ARGUMENTS] | fleet [ARGUMENTS] | streams [ARGUMENTS] | capacity [ARGUMENTS] | operator [ARGUMENTS]]; see --help of either" >&2 && exit 2 ;;
esac
