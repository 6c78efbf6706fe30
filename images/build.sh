#!/usr/bin/env bash
# Builds an image from a binary. The broker in it reports the tag as its version.
#   images/build.sh BINARY IMAGE:TAG
set -euo pipefail
binary=${1:?usage: images/build.sh BINARY IMAGE:TAG} image=${2:?usage: images/build.sh BINARY IMAGE:TAG}
here=$(cd "$(dirname "$0")" && pwd)
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
"$here/rootfs.sh" "$binary" "$root/root"
# The classic builder needs no helper image and no network for a FROM scratch build.
export DOCKER_BUILDKIT=${DOCKER_BUILDKIT:-0}
build=(docker build --file "$here/$(basename "$binary").Dockerfile" --build-arg "DUNLIN_VERSION=${image##*:}" --tag "$image" "$root/root")
"${build[@]}" >"$root/log" 2>&1 || { cat "$root/log" >&2; exit 1; }
echo "built $image from $(basename "$binary")"
