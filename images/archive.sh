#!/usr/bin/env bash
# Packs a platform's binaries for a release. The archive for Windows has only the plugin.
#   images/archive.sh VERSION OS-ARCH BINARIES DIST
set -euo pipefail
version=$1 platform=$2 binaries=$3 dist=${4:?usage: images/archive.sh VERSION OS-ARCH BINARIES DIST}
programs=(kubectl-mqtt mqtt-operator mqtt-broker)
case $platform in
windows-*) programs=(kubectl-mqtt.exe) ;;
*) "$(dirname "$0")/has-console.sh" "$binaries/mqtt-broker" ;;
esac
mkdir -p "$dist"
cp "$(dirname "$0")/../LICENSE" "$binaries/"
tar -czf "$dist/dunlin-$version-$platform.tar.gz" -C "$binaries" LICENSE "${programs[@]}"
