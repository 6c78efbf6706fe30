#!/usr/bin/env bash
# `make images-multiarch`: both images for amd64 and arm64, each as one index in dist/images, with a bill of materials.
#   images/index.sh VERSION [PREFIX]   with a prefix, it also pushes them, and notes each digest in dist/images/NAME.digest
#   PROFILE=quick                      builds without optimisation
set -euo pipefail
cd "$(dirname "$0")/.."
version=${1:?usage: images/index.sh VERSION [PREFIX]} prefix=${2:-} profile=${PROFILE:-release} target=${CARGO_TARGET_DIR:-target}
need() { command -v "$1" >/dev/null || { echo "images for both architectures need $1: apt install $2" >&2; exit 1; }; }
need buildah buildah
need jq jq

work=$(mktemp -d)
# A separate image store keeps the user's images untouched.
store() { buildah --root "$work/store" --runroot "$work/run" --storage-driver vfs "$@"; }
trap 'store rmi --all --force >/dev/null 2>&1 || true; rm -rf "$work"' EXIT
rm -rf dist/images; mkdir -p dist/images

for pair in amd64:x86_64 arm64:aarch64; do
	arch=${pair%:*} machine=${pair#*:}
	triple=$machine-unknown-linux-gnu cross='' flags=() folder=$target/$profile
	if [ "$machine" != "$(uname -m)" ]; then
		cross=$machine-linux-gnu-gcc flags=(--target "$triple") folder=$target/$triple/$profile
		need "$cross" "gcc-${machine/_/-}-linux-gnu libc6-dev-$arch-cross"
		[ -d "$(rustc --print target-libdir --target "$triple")" ] || { echo "Rust lacks a target: rustup target add $triple" >&2; exit 1; }
		export "CARGO_TARGET_${machine^^}_UNKNOWN_LINUX_GNU_LINKER=$cross"
	fi
	"${CARGO:-cargo}" build --locked --workspace --profile "$profile" "${flags[@]}" --bin mqtt-broker --bin mqtt-operator
	for package in broker operator; do
		name=mqtt-$package
		images/rootfs.sh "$folder/$name" "$work/root" "$cross"
		images/sbom.sh $package "$version" "$triple" "$folder/$name" "$cross" >"dist/images/$name-$arch.cdx.json"
		install -D -m 644 "dist/images/$name-$arch.cdx.json" "$work/root/usr/share/sbom/$name.cdx.json"
		store build --quiet --isolation chroot --platform "linux/$arch" --manifest "$name" --file "images/$name.Dockerfile" \
			--build-arg "DUNLIN_VERSION=$version" "$work/root" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
	done
done

for name in mqtt-broker mqtt-operator; do
	store manifest push --quiet --all $name "oci:dist/images/$name:$version"
	echo "wrote dist/images/$name, for amd64 and arm64"
	[ -z "$prefix" ] || store manifest push --all --digestfile "dist/images/$name.digest" $name "docker://$prefix/$name:$version"
done
