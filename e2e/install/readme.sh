#!/usr/bin/env bash
# Creates the kind cluster with `make kind-up`, and runs the commands that it prints and those of the README's Kubernetes section.
# It leaves the cluster without Dunlin.
#   e2e/install/readme.sh BINARIES
set -euo pipefail
. "$(dirname "$0")/expect.sh"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

uninstall() {
	kubectl --namespace "$1" delete mqttusers,mqttacls,mqttclusters --all --timeout=2m
	kubectl --namespace "$1" delete pods --all --grace-period=1
	kubectl --namespace "$1" delete pvc --all
	helm uninstall mqtt-operator --namespace dunlin-system --wait
}

# With the umask of a hardened host, on which the images must not depend.
(umask 077; make --no-print-directory kind-up BINARIES="$1" IMAGE_PREFIX=registry.example/dunlin) >"$work/printed"
printed() { timeout 20 bash -c "$(grep "^  $1" "$work/printed")"; }
eventually printed mosquitto_pub
expect 'the printed commands carry a message over TLS' 'fleet/pump-17/telemetry/rpm 1450' "$(printed mosquitto_sub)"
link=$(grep -o 'http://localhost[^ ]*' "$work/printed")
expect 'the printed link opens the console' 200 "$(curl --silent --noproxy '*' --output /dev/null --write-out '%{http_code}' "$link")"
uninstall iot >/dev/null
kubectl delete namespace iot

# blocks LANGUAGE: the section's code blocks.
blocks() { sed -n '/^## On Kubernetes/,/^## /p' README.md | sed -n "/^\`\`\`$1/,/^\`\`\`\$/{/^\`/!p}"; }
blocks yaml >"$work/fleet.yaml"
ln -s "$PWD/charts" "$work/charts"
# The images are loaded already, and no registry has the next version.
blocks sh | sed '/^make /d; s/^kubectl patch/& --dry-run=server/' >"$work/commands"
(cd "$work" && bash -e commands >/dev/null)
expect "the README's commands give three brokers" 3/3 "$(kubectl get mqttcluster fleet --output 'jsonpath={.status.readyBrokers}')"
uninstall default >/dev/null
kubectl get crds --output name | grep '\.mqtt\.dunlin\.io$' | xargs kubectl delete >/dev/null
