# The second tier of tests, `make test-full`, and the advisories, which change without a commit.
name: nightly
on:
  schedule:
  - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  advisories:
    uses: ./.github/workflows/advisories.yaml

  full:
    uses: ./.github/workflows/tests.yaml
    with: {tier: full}
