#!/usr/bin/env bash
# `make bench`: runs the benchmarks in docs/reference/benchmarks.md on loopback.
#   e2e/bench.sh [NAME [ARGUMENTS]] runs one of them. `e2e/bench.sh NAME --help` lists its arguments.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
binaries=$target/release
# Docker enables connection tracking, whose table overflows with this many connections. A new network namespace has none.
# On a fast host, closed connections in TIME_WAIT would also use up the ephemeral ports.
isolated=(unshare --net sh -c 'ip link set lo up && echo 4096 >/proc/sys/net/ipv4/tcp_max_tw_buckets && exec "$@"' -)
"${isolated[@]}" true 2>/dev/null || isolated=()
bench() { "${isolated[@]}" "$binaries/mqtt-bench" "$1" --binaries "$binaries" "${@:2}"; }

run() {
	case $1 in
	devices) [[ $* != *rabbitmq* && $* != *hivemq* ]] || ./e2e/tools.sh peers; bench "$@" ;;
	compare | cluster | overload | queued | interest | storm | schemas | extensions | revocation | clients | fleet) bench "$@" ;;
	identity | integrations | streams) ./e2e/tools.sh; bench "$@" ;;
	operator) "$binaries/dunlin-e2e" bench --binaries "$binaries" "${@:2}" ;;
	# Not part of `all`: it rewrites the measurements compiled into `mqtt-operator plan`, and the capacity guide's table.
	capacity)
		bench capacity --file operator/core/src/capacity/figures.json "${@:2}"
		"${CARGO:-cargo}" build --quiet --workspace --examples --bin xtask
		"$target/debug/xtask" crds
		;;
	all)
		# An exceeded limit does not stop the other benchmarks.
		local line failed=()
		for line in 'devices --strict --brokers three,rabbitmq,one,mosquitto,hivemq' 'compare --strict' 'cluster --strict' overload \
			'queued --resident-max 300000000 --restart-max 5' 'interest --known-max 2' \
			identity storm integrations schemas extensions 'revocation --closed-max 2' 'clients --page-max 300 --wait-max 250' \
			'fleet --strict' streams operator; do
			# shellcheck disable=SC2086
			e2e/bench.sh $line || failed+=("$line")
		done
		[ ${#failed[@]} = 0 ] || { printf 'FAILED %s\n' "${failed[@]}"; exit 1; }
		;;
	*)
		echo "there is no benchmark $1: docs/reference/benchmarks.md has the commands" >&2
		exit 2
		;;
	esac
}
run "${@:-all}"
