#!/usr/bin/env bash
# Runs a release on a temporary kind cluster, and stores the Kubernetes objects that it leaves as COMMIT-objects.tar.gz.
#   e2e/stored/objects.sh COMMIT
#   KIND_NODE_IMAGE   the node image (kind's own default when unset)
set -euo pipefail
cd "$(dirname "$0")/../.."
. e2e/commit.sh
commit=$(commit_of "${1:?usage: e2e/stored/objects.sh COMMIT}")
programs=$(dirname "$(DUNLIN_PREVIOUS_BROKER='' e2e/previous.sh "$commit")")
check_out "$commit"
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$tree/Cargo.toml" | head -n 1)
images=(ghcr.io/dunlin/mqtt-{broker,operator}:"$version")
images/build.sh "$programs/mqtt-broker" "${images[0]}"
images/build.sh "$programs/mqtt-operator" "${images[1]}"

export KUBECONFIG=$work/kubeconfig
trap 'kind delete cluster --name dunlin-stored; rm -rf "$work"' EXIT
kind create cluster --name dunlin-stored ${KIND_NODE_IMAGE:+--image "$KIND_NODE_IMAGE"} --wait 180s
kind load docker-image --name dunlin-stored "${images[@]}"
helm install mqtt-operator "$tree/charts/mqtt-operator" --namespace dunlin-system --create-namespace --wait >/dev/null

sed "s/VERSION/$version/" e2e/stored/objects.yaml >"$work/objects.yaml"
kinds=statefulsets,pods,persistentvolumeclaims,services,configmaps,secrets,serviceaccounts,poddisruptionbudgets,networkpolicies
mkdir "$work/objects"
# The two ways to apply a manifest record different owners for its fields.
for side in client server; do
	in_namespace() { kubectl --namespace $side-side "$@"; }
	kubectl create namespace $side-side
	in_namespace apply --server-side="$([ $side = server ] && echo true || echo false)" --filename "$work/objects.yaml"
	in_namespace wait mqttclusters,mqttusers,mqttacls --all --for=condition=Ready --timeout=5m
	in_namespace wait --filename "$work/objects.yaml" --for='jsonpath={.status.observedGeneration}=1' --timeout=2m
	in_namespace get "mqtt,$kinds" --show-managed-fields --output json >"$work/objects/$side-side.json"
done
tar -C "$work/objects" --numeric-owner -czf "e2e/stored/${commit:0:7}-objects.tar.gz" .
