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
    - uses: mamba-org/setup-micromamba@v3
      with: {environment-name: ci, create-args: kubernetes-server=1.34}
    - uses: actions/setup-go@v6
      with: {go-version: "1.27", cache: false}
    - uses: actions/setup-node@v6
      with: {node-version: 26, package-manager-cache: false}
    - uses: actions/setup-python@v6
      with: {python-version-file: .python-version}
    - run: rustup toolchain install
    - name: Free disk space for the builds
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
    # Ubuntu's AppArmor profile denies slapd the temporary directories that the tests give it.
    - name: Install slapd without its AppArmor profile
      run: |
        sudo apt-get update
        sudo DEBIAN_FRONTEND=noninteractive apt-get install -y slapd
        sudo systemctl stop slapd
        if sudo grep -q slapd /sys/kernel/security/apparmor/profiles; then sudo apparmor_parser --remove /etc/apparmor.d/usr.sbin.slapd; fi
        sudo mkdir -p /etc/apparmor.d/disable
        sudo ln -sf /etc/apparmor.d/usr.sbin.slapd /etc/apparmor.d/disable/
    - name: Run the checks
      shell: bash -el {0}
      env:
        E2E_ADDONS: e2e/install/prometheus-crds.sh
        CI_TIER: ${{ inputs.tier }}
      run: sudo -E env "PATH=$PATH" "JAVA_HOME=$JAVA_HOME_25_X64" .ci/run "$CI_TIER"
