#!/usr/bin/env bash
# `make bundle`: everything that docs/guides/air-gapped.md installs, for this machine's architecture, as one archive with a checksum.
#   images/bundle.sh VERSION BINARIES DIRECTORY
set -euo pipefail
usage='usage: images/bundle.sh VERSION BINARIES DIRECTORY'
version=${1:?$usage} binaries=$(realpath "${2:?$usage}") output=$(realpath --canonicalize-missing "${3:?$usage}")
cd "$(dirname "$0")/.."
for program in docker helm jq; do
	command -v $program >/dev/null || { echo "make bundle needs $program on PATH" >&2; exit 1; }
done
machine=$(uname -m)
arch=${machine/x86_64/amd64}
name=dunlin-$version-linux-${arch/aarch64/arm64}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bundle=$work/$name
umask 022
mkdir -p "$bundle"/{bin,sbom} "$output"

install -m 755 "$binaries/mqtt-operator" "$bundle/bin/kubectl-mqtt"
images=()
for package in broker operator; do
	images/sbom.sh $package "$version" "$machine-unknown-linux-gnu" "$binaries/mqtt-$package" >"$bundle/sbom/mqtt-$package.cdx.json"
	# A node that lacks an image of this name cannot pull another one from a public registry.
	images+=("localhost/dunlin/mqtt-$package:$version")
	images/build.sh "$binaries/mqtt-$package" "${images[-1]}"
done
docker save "${images[@]}" >"$bundle/images.tar"
make --silent chart VERSION="$version" DIST="$bundle" >/dev/null
cp --recursive --parents crds docs charts/mqtt-operator/README.md CHANGELOG.md SECURITY.md LICENSE "$bundle/"

(cd "$bundle" && find . -type f -printf '%P\0' | LC_ALL=C sort -z | xargs -0 sha256sum) >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" "$bundle/"
tar --create --gzip --owner 0 --group 0 --numeric-owner --sort name --directory "$work" --file "$output/$name.tar.gz" "$name"
(cd "$output" && sha256sum "$name.tar.gz" >"$name.tar.gz.sha256")
echo "wrote $output/$name.tar.gz and its checksum"
