#!/usr/bin/env bash
# For E2E_ADDONS, on a machine that reaches GitHub: installs the Prometheus operator's CRDs into the kind cluster of this name.
set -euo pipefail
kubectl --context "kind-$1" apply --server-side \
	-f https://github.com/prometheus-operator/prometheus-operator/releases/download/v0.93.0/stripped-down-crds.yaml
