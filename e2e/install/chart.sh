#!/usr/bin/env bash
# Tests how the packaged chart treats the CRDs, on the cluster of KUBECONFIG. That cluster must not have them yet.
#   e2e/install/chart.sh CHART.tgz MQTT-OPERATOR
set -euo pipefail
. "$(dirname "$0")/expect.sh"
chart=$1 operator=$2 namespace=chart-test
crds=(mqtt{clusters,users,acls,backups,sinks,rules,bridges}.mqtt.dunlin.io)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

installed() { kubectl get crd "${crds[@]}" --ignore-not-found -o name | wc -l; }
schemas() { kubectl get crd "${crds[@]}" -o 'jsonpath={.items[*].spec}' | sha256sum; }
release() { helm upgrade --install "$@" --namespace $namespace --create-namespace --set image.pullPolicy=Never >"$work/notes"; }
uninstall() { helm uninstall "$@" --namespace $namespace >/dev/null; }
delete_crds() { kubectl delete crd "${crds[@]}" >/dev/null; }
expect "the cluster has no CRDs of Dunlin yet" 0 "$(installed)"

# An older chart, whose schemas differ.
tar -xzf "$chart" -C "$work"
older=$work/mqtt-operator
sed -i 's/description: "/&Older: /' "$older"/definitions/*.yaml

"$operator" crds | kubectl apply --server-side -f - >/dev/null
expect "mqtt-operator crds prints all CRDs" ${#crds[@]} "$(installed)"
current=$(schemas)
delete_crds

release one "$chart" --set installCRDs=false
expect "installCRDs=false installs none" 0 "$(installed)"
release one "$older"
expect "the chart installs the CRDs" ${#crds[@]} "$(installed)"
outdated=$(schemas)
expect_other "the older chart has other schemas" "$current" "$outdated"
release one "$chart"
expect "the chart upgrades them" "$current" "$(schemas)"
release two "$older"
expect "a second release leaves them alone" "$current" "$(schemas)"
uninstall one two
expect "they outlive the release" ${#crds[@]} "$(installed)"
delete_crds

kubectl apply --server-side -f "$older/definitions" >/dev/null
release one "$chart"
expect "CRDs from kubectl are left alone" "$outdated" "$(schemas)"
grep -E '^ +kubectl (label|annotate) ' "$work/notes" | bash -e >/dev/null
release one "$chart"
expect "the commands in the notes hand them over" "$current" "$(schemas)"
uninstall one
delete_crds
kubectl delete namespace $namespace --wait=false >/dev/null
