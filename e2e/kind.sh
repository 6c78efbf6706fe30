#!/usr/bin/env bash
# `make e2e`: builds images and packages, creates a cluster with `make kind-up`, installs the packages (e2e/install), runs
# the scenarios of e2e/src/kind, and deletes the cluster.
#   KIND_NODE_IMAGE   the node image (kind's own default when unset)
#   E2E_KEEP=1        keep the cluster afterwards and use it again at the next run
#   E2E_ONLY=a,b      run only the scenarios whose names contain one of these words (the installation always runs)
#   E2E_SMOKE=1       run only the smoke scenarios, without the tests of e2e/install
#   E2E_EDITS=100     how many edits of a rule are timed
#   BINARIES=DIR      prebuilt binaries to use instead of the release build
#   E2E_OPERATOR=PATH a prebuilt mqtt-operator
#   E2E_ADDONS=CMD    installs the Prometheus operator or its CRDs, or what `make e2e-pki` needs; it gets the kind cluster's name as its last argument
set -euo pipefail
cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
target=${CARGO_TARGET_DIR:-target}; mkdir -p "$target"; target=$(cd "$target" && pwd)
smoke=
[ "${E2E_SMOKE:-0}" != 1 ] || smoke=--smoke
needed=(kind kubectl helm docker mosquitto_pub curl)
[ -n "$smoke" ] || needed+=(cargo-deb mosquitto_passwd psql s3s-fs)
for program in "${needed[@]}"; do
	command -v "$program" >/dev/null || { echo "make e2e needs $program on PATH" >&2; exit 1; }
done
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
next=$version-next.1
broken=$version-broken.1
chart=dist/mqtt-operator-$version.tgz
images=$target/e2e-images
prefix=ghcr.io/dunlin # the names in the manifests and the chart; nothing is pushed or pulled

echo "== building $version and $next"
programs=(--bin mqtt-broker --bin dunlin-e2e)
[ -n "${E2E_OPERATOR:-}" ] || programs+=(--bin mqtt-operator)
binaries=${BINARIES:-$target/release}
operator=${E2E_OPERATOR:-$binaries/mqtt-operator}
[ -n "${BINARIES:-}" ] || "$cargo" build --workspace --release "${programs[@]}"
mkdir -p "$target/e2e-bin"
for name in mqtt-operator kubectl-mqtt; do ln -sf "$(realpath "$operator")" "$target/e2e-bin/$name"; done
PATH=$target/e2e-bin:$PATH
built=()
image() { ./images/build.sh "$1" "$prefix/$2"; built+=("$prefix/$2"); }
make --no-print-directory chart
image "$binaries/mqtt-broker" "mqtt-broker:$next"
image "$binaries/mqtt-broker" "mqtt-broker:$version"
image "$operator" "mqtt-operator:$version"
if [ -z "$smoke" ]; then
	make --no-print-directory deb BINARIES="$binaries"
	image "$(command -v s3s-fs)" "s3s-fs:$version"
	# A broker image that never becomes ready: it contains another binary, which rejects the broker's arguments.
	install -D -m 755 "$binaries/dunlin-e2e" "$images/$broken/mqtt-broker"
	image "$images/$broken/mqtt-broker" "mqtt-broker:$broken"
fi

cluster=$(sed -n 's/^name: *//p' kind-config.yaml)
export KUBECONFIG=$target/e2e-kubeconfig
# A cluster left by an interrupted run may no longer work.
[ "${E2E_KEEP:-0}" = 1 ] || kind delete cluster --name "$cluster"
[ "${E2E_KEEP:-0}" = 1 ] || trap 'kind delete cluster --name "$cluster"' EXIT
if ! kind get clusters 2>/dev/null | grep -qx "$cluster"; then
	./e2e/install/readme.sh "$binaries"
	if [ -z "$smoke" ]; then
		kind load docker-image --name "$cluster" "$prefix/mqtt-operator:$version"
		./e2e/install/chart.sh "$chart" "$operator"
		./e2e/install/deb.sh dist/dunlin-broker_"$version"-*.deb "$cluster-control-plane"
	fi
	[ -z "${E2E_ADDONS:-}" ] || $E2E_ADDONS "$cluster"
else
	echo "== the cluster was kept: the tests of e2e/install need a new one, and are left out"
	kind export kubeconfig --name "$cluster"
fi
kind load docker-image --name "$cluster" "${built[@]}"

"$binaries/dunlin-e2e" kind --chart "$chart" --version "$version" --next-version "$next" --broken-version "$broken" --edits "${E2E_EDITS:-100}" --only "${E2E_ONLY:-}" $smoke
