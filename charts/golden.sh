#!/usr/bin/env bash
# Renders the chart for each file in charts/golden/*.values.yaml and writes (or, with --check, compares) the result beside it.
# --check does so with Helm 4 too, where it is on PATH as helm4. The CRDs are omitted: crds/ is their golden copy.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
chart=$here/mqtt-operator
helms=(helm)
if [ "${1:-}" = --check ] && command -v helm4 >/dev/null; then helms+=(helm4); fi
stale=0

render() {
	"$helm" template mqtt-operator "$chart" --namespace dunlin-system --kube-version 1.36.0 \
		--api-versions admissionregistration.k8s.io/v1/MutatingAdmissionPolicy --set installCRDs=false "$@"
}

# users EXPECTED ARGUMENTS...: the operator's pod has a fixed user, or leaves all users to Kubernetes.
users() {
	local found
	found=$(render "${@:2}" | grep -oE 'runAsUser|runAsGroup|DUNLIN_ASSIGNED_USERS' | xargs)
	[ "$found" = "$1" ] || { echo "$helm ${*:2}: expected $1, found $found" >&2; stale=1; }
}

# annotated EXPECTED TEXT: how many CRDs have this annotation without a cluster, as in Argo CD.
annotated() {
	local found
	found=$(render --set installCRDs=true --show-only templates/crds.yaml | grep -cF "$2" || true)
	[ "$found" = "$1" ] || { echo "$helm: expected $1 CRDs with $2, found $found" >&2; stale=1; }
}
crds=("$chart"/definitions/*.yaml)

for helm in "${helms[@]}"; do
	"$helm" lint --strict "$chart" >/dev/null || { "$helm" lint --strict "$chart"; exit 1; }
	for values in "$here"/golden/*.values.yaml; do
		want=${values%.values.yaml}.golden.yaml
		got=$(render --values "$values")
		if [ "${1:-}" = --check ]; then
			# The two versions differ in empty lines.
			diff -u --ignore-blank-lines "$want" <(echo "$got") || { echo "$helm: $(basename "$want") is stale: run 'make fix' and read the difference" >&2; stale=1; }
		else echo "$got" >"$want"; fi
	done
	users DUNLIN_ASSIGNED_USERS --api-versions security.openshift.io/v1
	users DUNLIN_ASSIGNED_USERS --set assignedUsers=true
	users 'runAsUser runAsGroup' --api-versions security.openshift.io/v1 --set assignedUsers=false
	# Argo CD deletes a hook before it creates it again.
	annotated 0 helm.sh/hook
	annotated ${#crds[@]} 'argocd.argoproj.io/sync-options: Prune=false,Delete=false'
	annotated ${#crds[@]} 'kustomize.toolkit.fluxcd.io/prune: disabled'
done

# Flux appends +DIGEST to a chart's version, but a label cannot contain a plus.
packaged=$(mktemp -d)
trap 'rm -r "$packaged"' EXIT
"$helm" package "$chart" --version 0.0.1+abc --destination "$packaged" >/dev/null
labels=$(chart=$(echo "$packaged"/*.tgz) render | grep -F '0.0.1+abc' || true)
[ -z "$labels" ] || { echo "a chart version with build metadata appears in: $labels" >&2; stale=1; }
exit $stale
