#!/usr/bin/env bash
# Tests how the packaged chart treats the CRDs, on the cluster of KUBECONFIG. That cluster must have the operator's image, but
# not the CRDs.
# The tests run with Helm 4 too, where it is on PATH as helm4.
#   e2e/install/chart.sh CHART.tgz MQTT-OPERATOR
set -euo pipefail
. "$(dirname "$0")/expect.sh"
chart=$1 operator=$2 namespace=chart-test
helms=(helm)
if command -v helm4 >/dev/null; then helms+=(helm4); fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

tar -xzf "$chart" -C "$work"
mapfile -t crds < <(basename -s .yaml "$work"/mqtt-operator/definitions/* | sed 's/$/.mqtt.dunlin.io/')

older=$work/mqtt-operator
sed -i '/mqtt.dunlin.io.version":/s/: .*/: "0.3.1"/' "$older"/definitions/*

# An older chart that differs only in a bound.
stricter=$work/stricter
cp -r "$older" "$stricter"
sed -i '/^ *quotaPercent:/,/^ *type:/s/maximum: .*/maximum: 10/' "$stricter/definitions/mqttclusters.yaml"

# One that lacks a field and a kind.
sed -i '/^ *quotaPercent:/,/^ *type:/d' "$older/definitions/mqttclusters.yaml"
rm "$older/definitions/mqttstreams.yaml"

installed() { kubectl get crd "${crds[@]}" --ignore-not-found -o name | wc -l; }
schemas() { kubectl get crd "${crds[@]}" --ignore-not-found -o 'jsonpath={.items[*].spec}' | sha256sum; }
# The operator watches another namespace, so that it starts no brokers.
release() {
	"$helm" upgrade --install "$@" --namespace $namespace --create-namespace --set image.pullPolicy=Never \
		--set 'watchNamespaces={kube-public}' >/dev/null
}
uninstall() { "$helm" uninstall "$@" --namespace $namespace >/dev/null; }
delete_crds() { kubectl delete crd "${crds[@]}" >/dev/null; }

# store [FIELD]: creates or updates a cluster that has a team, with this field too.
store() {
	cat >"$work/cluster.yaml" <<-X
		apiVersion: mqtt.dunlin.io/v1alpha1
		kind: MqttCluster
		metadata: {name: fleet, namespace: $namespace}
		spec: {version: 0.5.0, allowedNamespaces: [{name: paint, topicPrefixes: [paint], ${1:-}}]}
	X
	eventually kubectl apply -f "$work/cluster.yaml"
}

# intact BEHAVIOUR: the CRDs are the current ones, and the cluster still has the field that older ones lack.
intact() {
	expect "$1" "$current 25" "$(schemas) $(kubectl -n $namespace get mqttcluster fleet -o 'jsonpath={.spec.allowedNamespaces[0].quotaPercent}')"
}

rolls_back() {
	release one "$older" --set installCRDs=false
	expect "installCRDs=false installs none" 0 "$(installed)"
	uninstall one
	release one "$older"
	expect "the chart installs its CRDs" $((${#crds[@]} - 1)) "$(installed)"
	release one "$chart"
	expect "an upgrade installs a new kind and a new field" "$current" "$(schemas)"
	store 'quotaPercent: 25'
	"$helm" rollback one 1 --namespace $namespace >/dev/null
	intact "helm rollback keeps the CRDs and the stored fields"
	release one "$older"
	intact "so does helm upgrade to an older chart"
	release two "$older"
	intact "so does a second release"
	uninstall one two
	intact "so does helm uninstall"
	delete_crds
}

upgrades_a_bound() {
	release one "$stricter"
	expect_other "the older chart has another bound" "$current" "$(schemas)"
	release one "$chart"
	expect "an upgrade changes the bound" "$current" "$(schemas)"
	release one "$chart"
	expect "current CRDs need no Job" "" "$("$helm" get hooks one --namespace $namespace)"
	uninstall one
	delete_crds
}

upgrades_by_hand_or_by_the_job() {
	release one "$older"
	# The operator reports CrdsOutdated only with running brokers, so the command comes from its binary.
	# shellcheck disable=SC2016
	remedies=$(grep -aoP 'run `mqtt-operator crds \| \K[^`]+' "$operator" | sort -u)
	while read -r remedy; do
		expect "the operator's remedy applies over Helm's CRDs" ${#crds[@]} "$("$operator" crds | $remedy --dry-run=server | wc -l)"
	done <<<"$remedies"
	store
	release one "$chart"
	expect "the Job's permission is gone" "" "$(kubectl get clusterrole,clusterrolebinding one-mqtt-operator-crds --ignore-not-found -o name)"
	expect "the upgrade keeps the stored objects" fleet "$(kubectl -n $namespace get mqttclusters -o 'jsonpath={.items[*].metadata.name}')"
	uninstall one
	delete_crds
}

expect "the cluster has no CRDs of Dunlin yet" 0 "$(installed)"
"$operator" crds | kubectl apply --server-side -f - >/dev/null
expect "mqtt-operator crds prints all CRDs" ${#crds[@]} "$(installed)"
current=$(schemas)
delete_crds

for helm in "${helms[@]}"; do
	echo "== $helm"
	rolls_back
	upgrades_a_bound
	upgrades_by_hand_or_by_the_job
done
kubectl delete namespace $namespace --wait=false >/dev/null
