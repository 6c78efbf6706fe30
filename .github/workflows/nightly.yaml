# The second tier of tests, `make test-full`.
name: nightly
on:
  schedule:
  - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  full:
    uses: ./.github/workflows/tests.yaml
    with: {tier: full}
