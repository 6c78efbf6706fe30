# Checks the locked crates against the current RustSec database, for the other workflows.
name: advisories
on:
  workflow_call:
permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: mamba-org/setup-micromamba@v3
      with: {environment-name: ci, create-args: cargo-deny=0.19}
    - run: rustup toolchain install
    - name: Check the advisories
      shell: bash -el {0}
      run: make check-advisories
