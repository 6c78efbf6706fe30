# Every push runs the first tier of tests and checks advisories.
# A tag such as v0.5.0 also runs the second tier, and publishes signed images, the chart, binaries and Debian packages.
name: ci
on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
permissions:
  contents: read
# A push to a pull request cancels its previous run. Other runs are independent.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  advisories:
    uses: ./.github/workflows/advisories.yaml

  check:
    uses: ./.github/workflows/tests.yaml
    with: {tier: quick}

  full:
    if: github.ref_type == 'tag'
    uses: ./.github/workflows/tests.yaml
    with: {tier: full}

  # A tag keeps the archives and Debian packages. Other runs only check that the programs compile.
  binaries:
    strategy:
      matrix:
        include:
        # A Linux program runs on the distribution release that built it, and on newer releases.
        - {runner: ubuntu-24.04, platform: linux-amd64, container: "ubuntu:22.04"}
        - {runner: ubuntu-24.04-arm, platform: linux-arm64, container: "ubuntu:22.04"}
        - {runner: macos-26, platform: darwin-arm64, container: ""}
        - {runner: windows-2025, platform: windows-amd64, container: ""}
    runs-on: ${{ matrix.runner }}
    container: ${{ matrix.container }}
    timeout-minutes: 120
    defaults:
      run: {shell: bash}
    env:
      PLATFORM: ${{ matrix.platform }}
      PACKAGES: --package operator ${{ matrix.platform != 'windows-amd64' && '--package broker' || '' }}
    steps:
    - name: Install the compilers
      if: matrix.container
      run: |
        apt-get update
        DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends build-essential ca-certificates curl git
        curl --proto '=https' --tlsv1.2 -fsSL https://sh.rustup.rs | sh -s -- -y --profile minimal --default-toolchain none
        echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - uses: actions/setup-node@v6
      with: {node-version: 26, package-manager-cache: false}
    - run: rustup toolchain install
    - if: github.ref_type != 'tag'
      run: xargs cargo check --locked <<<"$PACKAGES"
    - if: github.ref_type == 'tag'
      run: |
        xargs cargo build --locked --release <<<"$PACKAGES"
        ./images/archive.sh "${GITHUB_REF_NAME#v}" "$PLATFORM" target/release dist
    - if: github.ref_type == 'tag' && matrix.container
      run: cargo install --locked cargo-deb@3.8.0 && make deb BINARIES=target/release
    - if: github.ref_type == 'tag'
      uses: actions/upload-artifact@v6
      with: {name: "${{ matrix.platform }}", path: dist/*, if-no-files-found: error}

  publish:
    needs: [advisories, check, full, binaries]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions: {contents: write, packages: write, id-token: write}
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false}
    - name: Check the tag, and name the registry
      run: |
        grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml || { echo "set the version in Cargo.toml to ${GITHUB_REF_NAME#v}"; exit 1; }
        prefix=ghcr.io/${GITHUB_REPOSITORY_OWNER,,}
        echo "IMAGE_PREFIX=$prefix" >>"$GITHUB_ENV"
        # The chart, the CRDs and the operator must name the images that this job pushes.
        git grep -lz 'ghcr.io/dunlin/' charts operator | xargs -0 sed -i "s#ghcr.io/dunlin/#$prefix/#g"
    - uses: actions/download-artifact@v7
      with: {path: dist, merge-multiple: true}
    - uses: actions/setup-node@v6
      with: {node-version: 26, package-manager-cache: false}
    - uses: sigstore/cosign-installer@v4.0.0
    - name: Install the cross-compiler
      run: |
        sudo apt-get update && sudo apt-get install -y buildah jq gcc-aarch64-linux-gnu libc6-dev-arm64-cross
        rustup toolchain install && rustup target add aarch64-unknown-linux-gnu
    - name: Log in
      run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
    - name: Push and sign the images
      run: |
        make push-multiarch
        for name in mqtt-broker mqtt-operator; do
          image=$IMAGE_PREFIX/$name@$(cat "dist/images/$name.digest")
          cosign sign --yes --recursive "$image"
          for sbom in "dist/images/$name"-*.cdx.json; do cosign attest --yes --type cyclonedx --predicate "$sbom" "$image"; done
        done
    - name: Push and sign the chart
      shell: bash
      run: |
        make chart
        digest=$(helm push dist/mqtt-operator-*.tgz "oci://$IMAGE_PREFIX/charts" 2>&1 | tee /dev/stderr | sed -n 's/^Digest: //p')
        cosign sign --yes "$IMAGE_PREFIX/charts/mqtt-operator@$digest"
    - name: Sign the files, and make the release
      run: |
        mv dist/images/*.cdx.json dist/ && rm -r dist/images
        ./images/krew.sh "${GITHUB_REF_NAME#v}" "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" dist >dist/mqtt.yaml
        (cd dist && sums=$(sha256sum -- *) && echo "$sums" >SHA256SUMS)
        for file in dist/*; do cosign sign-blob --yes --bundle "$file.sigstore.json" "$file"; done
        gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md for upgrade steps." dist/*
