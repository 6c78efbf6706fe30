#!/usr/bin/env bash
# `make kind-up`: runs the operator and examples/quickstart on a kind cluster, and prints how to connect.
#   examples/kind.sh VERSION IMAGE_PREFIX
#   BINARIES=DIR      prebuilt Linux binaries
#   KIND_NODE_IMAGE   the node image (kind's own default when unset)
set -euo pipefail
cd "$(dirname "$0")/.."
version=$1 prefix=$2 target=${CARGO_TARGET_DIR:-target} binaries=${BINARIES:-}
needed=(docker kind kubectl helm)
[ -n "$binaries" ] || [ "$(uname)" != Linux ] || needed+=("${CARGO:-cargo}" cc node npm)
for program in "${needed[@]}"; do
	command -v "$program" >/dev/null || { echo "make kind-up needs $program: install it, and run this again" >&2; exit 1; }
done
docker info >/dev/null || { echo "make kind-up cannot reach Docker: start it, or join the group docker" >&2; exit 1; }

if [ -z "$binaries" ] && [ "$(uname)" = Linux ]; then
	make --no-print-directory build-quick
	binaries=$target/quick
fi
for image in mqtt-operator mqtt-broker; do
	if [ -n "$binaries" ]; then
		./images/build.sh "$binaries/$image" "$prefix/$image:$version"
	else
		docker build --file images/Dockerfile --build-arg PROFILE=quick --build-arg "DUNLIN_VERSION=$version" --target $image --tag "$prefix/$image:$version" .
	fi
done

if kind get clusters 2>/dev/null | grep -qx dunlin; then
	kind export kubeconfig --name dunlin
else
	kind create cluster --config kind-config.yaml ${KIND_NODE_IMAGE:+--image "$KIND_NODE_IMAGE"} --wait 180s
fi
kind load docker-image --name dunlin "$prefix/mqtt-operator:$version" "$prefix/mqtt-broker:$version"
helm upgrade --install mqtt-operator charts/mqtt-operator --kube-context kind-dunlin --namespace dunlin-system --create-namespace --wait \
	--set "image.repository=$prefix/mqtt-operator,image.tag=$version" >/dev/null

iot() { kubectl --context kind-dunlin --namespace iot "$@"; }
iot create namespace iot --dry-run=client --output yaml | iot apply -f -
# kind-config.yaml publishes these node ports on localhost.
iot patch --local -f examples/quickstart/cluster.yaml --type merge --output yaml --patch "
spec:
  version: $version
  listeners: [{name: tls, port: 8883, service: {type: NodePort, nodePort: 30883}}]
  console: {protocol: http, acknowledgePlaintext: true, externalURL: 'http://localhost:30445', service: {type: NodePort, nodePort: 30445}}
" | iot apply -f - -f examples/quickstart/users.yaml -f examples/quickstart/acl.yaml
iot wait mqttclusters,mqttusers,mqttacls --all --for=condition=Ready --timeout=5m

secret() { iot get secret "$1" --output "go-template={{index .data \"$2\" | base64decode}}"; }
mkdir -p "$target/kind"
files=$(cd "$target/kind" && pwd)
for file in ca.crt tls.crt tls.key; do (umask 077; secret control-room-mqtt $file >"$files/$file"); done
password=$(secret pump-17-mqtt password)
link='http://localhost:30445 (to log in, install kubectl-mqtt and run: kubectl mqtt -n iot console --print)'
if plugin=$(PATH=${binaries:+$binaries:}$PATH command -v kubectl-mqtt); then
	link=$("$plugin" --context kind-dunlin --namespace iot console --print)
fi
printf -v quoted %q "$files"
broker="-V mqttv5 -h localhost -p 30883 --cafile $quoted/ca.crt"
cat <<X

The cluster fleet runs in the namespace iot. \`make kind-down\` removes everything.

Open the console (a login link works once):
  $link
Publish as a pump, and subscribe as the control room:
  mosquitto_pub $broker -u pump-17 -P '$password' -q 1 -r -t fleet/pump-17/telemetry/rpm -m 1450
  mosquitto_sub $broker --cert $quoted/tls.crt --key $quoted/tls.key -t 'fleet/#' -v -C 1
X
