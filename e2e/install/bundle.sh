#!/usr/bin/env bash
# Builds the air-gapped bundle, and runs the commands of the guide in it on a single-node kind cluster with a private registry.
#   BINARIES=DIR      prebuilt binaries to use instead of the release build
#   KIND_NODE_IMAGE   the node image (kind's own default when unset)
set -euo pipefail
cd "$(dirname "$0")/../.."
. e2e/install/expect.sh
for program in kind kubectl helm docker docker-registry python3; do
	command -v $program >/dev/null || { echo "$0 needs $program on PATH" >&2; exit 1; }
done
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
cluster=dunlin-bundle-$$
node=$cluster-control-plane
port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
registry=127.0.0.1:$port
work=$(mktemp -d)
export KUBECONFIG=$work/kubeconfig

remove_images() { docker rmi {localhost,"$registry"}/dunlin/mqtt-{broker,operator}:"$version" >/dev/null 2>&1 || true; }
finish() {
	[ $? = 0 ] || [ ! -s "$KUBECONFIG" ] || kubectl get pods,events --all-namespaces --request-timeout 10s | grep -v ^kube-system || true
	kind delete cluster --name "$cluster" || true
	remove_images
	rm -rf "$work"
}
trap finish EXIT
trap 'exit 1' INT TERM

make --silent bundle BINARIES="${BINARIES:-}" DIST="$work/site"
# From here on, the archive is the only source of images.
remove_images

timeout 300 kind create cluster --name "$cluster" ${KIND_NODE_IMAGE:+--image "$KIND_NODE_IMAGE"} --wait 180s --config - <<X
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes:
- role: control-plane
  extraPortMappings: [{containerPort: $port, hostPort: $port, listenAddress: 127.0.0.1}]
X
# In the node, the registry has the same loopback address for Docker and containerd, so neither requires TLS.
docker cp --follow-link "$(command -v docker-registry)" "$node:/usr/local/bin/docker-registry"
docker exec --interactive "$node" sh -c 'cat >/etc/registry.yaml' <<X
version: 0.1
storage: {filesystem: {rootdirectory: /var/lib/registry}}
http: {addr: ":$port"}
X
docker exec --detach "$node" docker-registry serve /etc/registry.yaml
eventually python3 -c "import http.client as h; c = h.HTTPConnection('$registry', timeout=5); c.request('GET', '/v2/'); c.getresponse()"

# The guide's shell blocks, from the first step to the last numbered one.
cd "$work/site"
tar --extract --to-stdout --wildcards --file dunlin-*.tar.gz '*/docs/guides/air-gapped.md' |
	awk '/^## / {step = /^## [0-9]/} /^```/ {shell = /^```sh$/; next} step && shell' |
	sed "s#registry\.example#$registry#; s#sudo install \(.*\) /usr/local/bin/#install \1 $work/bin/#" >"$work/guide.sh"
mkdir "$work/bin"
PATH=$work/bin:$PATH timeout 900 bash -euo pipefail "$work/guide.sh" | tee "$work/output"

expect "the bundled plugin publishes and receives a message" 1 "$(tail -n 1 "$work/output" | grep -c 'hello$')"
expect "all pods run images from the private registry" "$(printf '%s\n' "$registry"/dunlin/mqtt-{broker,operator}:"$version")" "$(
	for namespace in dunlin-system iot; do
		kubectl -n $namespace get pods -o jsonpath="{.items[*].spec['initContainers','containers'][*].image} "
	done | xargs -n 1 | sort -u
)"
kubectl apply --server-side --force-conflicts --dry-run=server -f dunlin-*/crds >"$work/crds"
expect "the bundle has every CRD that the chart installs" "$(kubectl get crd -o name | grep -c 'mqtt\.dunlin\.io$')" "$(wc -l <"$work/crds")"
