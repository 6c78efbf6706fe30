#!/usr/bin/env bash
# Packs a platform's binaries for a release. The archive for Windows has only the plugin.
#   images/archive.sh VERSION OS-ARCH BINARIES DIST
set -euo pipefail
version=$1 platform=$2 binaries=$3 dist=${4:?usage: images/archive.sh VERSION OS-ARCH BINARIES DIST}
case $platform in
windows-*)
	programs=(kubectl-mqtt.exe)
	cp "$binaries/mqtt-operator.exe" "$binaries/kubectl-mqtt.exe"
	;;
*)
	# A hard link, because Krew keeps only this name. tar stores the content once, under the first name.
	programs=(kubectl-mqtt mqtt-operator mqtt-broker)
	"$(dirname "$0")/has-console.sh" "$binaries/mqtt-broker"
	rm -f "$binaries/kubectl-mqtt" && ln "$binaries/mqtt-operator" "$binaries/kubectl-mqtt"
	;;
esac
mkdir -p "$dist"
cp "$(dirname "$0")/../LICENSE" "$binaries/"
tar -czf "$dist/dunlin-$version-$platform.tar.gz" -C "$binaries" LICENSE "${programs[@]}"
