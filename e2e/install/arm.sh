#!/usr/bin/env bash
# `make arm-test`: unpacks the arm64 images of dist/images, and sends a message through that broker under qemu.
set -euo pipefail
cd "$(dirname "$0")/../.."
. e2e/install/expect.sh
for program in qemu-aarch64 mosquitto_pub; do
	command -v $program >/dev/null || { echo "make arm-test needs $program: apt install qemu-user mosquitto-clients" >&2; exit 1; }
done
work=$(mktemp -d)
trap 'status=$?; kill $(jobs -p) 2>/dev/null || true; wait; [ $status = 0 ] || cat "$work/log"; rm -rf "$work"' EXIT
touch "$work/log"

blob() { echo "dist/images/$name/blobs/${1/://}"; }
for name in mqtt-operator mqtt-broker; do
	index=$(blob "$(jq -r '.manifests[0].digest' "dist/images/$name/index.json")")
	expect "$name has both architectures" "amd64 arm64" "$(jq -r '[.manifests[].platform.architecture] | join(" ")' "$index")"
	manifest=$(blob "$(jq -r '.manifests[] | select(.platform.architecture == "arm64").digest' "$index")")
	mkdir "$work/$name"
	for layer in $(jq -r '.layers[].digest' "$manifest"); do tar -xf "$(blob "$layer")" -C "$work/$name"; done
	expect "its bill of materials names rustls" 1 "$(grep -c 'pkg:cargo/rustls@' "$work/$name/usr/share/sbom/$name.cdx.json")"
	# The binary can load only the libraries in its image.
	run=(qemu-aarch64 -L "$work/$name" "$work/$name/usr/local/bin/$name")
	expect "it starts" $name "$("${run[@]}" --version | cut -d ' ' -f 1)"
done

port=$(python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])')
printf '%s\n' "user $(id -un)" "listener $port 127.0.0.1" 'allow_anonymous true' 'persistence true' "persistence_location $work/" >"$work/mosquitto.conf"
"${run[@]}" -c "$work/mosquitto.conf" >"$work/log" 2>&1 &
session=(-h 127.0.0.1 -p "$port" -t arm -q 1)
eventually mosquitto_sub "${session[@]}" -i reader -c -E
mosquitto_pub "${session[@]}" -m hello
expect "the arm64 broker keeps a message for a session" hello "$(mosquitto_sub "${session[@]}" -i reader -c -C 1 -W 20)"
