# Runs one tier of tests for the other workflows.
name: tests
on:
  workflow_call:
    inputs:
      tier: {description: "The argument of .ci/run: quick or full", type: string, required: true}
permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.tier == 'full' && 180 || 90 }}
    steps:
    # The upgrade tests build an earlier commit.
    - uses: actions/checkout@v5
      with: {fetch-depth: 0, persist-credentials: false}
    - uses: mamba-org/setup-micromamba@v2
      with: {environment-name: ci, create-args: kubernetes-server=1.34}
    - uses: actions/setup-go@v5
      with: {go-version: stable, cache: false}
    - name: Free disk space for the builds
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
    - name: Run the checks
      shell: bash -el {0}
      env:
        E2E_ADDONS: e2e/install/prometheus-crds.sh
        TIER: ${{ inputs.tier }}
      run: sudo -E env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME_17_X64" .ci/run "$TIER"
