#!/usr/bin/env bash
# Prints the plugin's Krew manifest, for the archives that images/archive.sh has written.
#   images/krew.sh VERSION REPOSITORY_URL DIST
set -euo pipefail
version=$1 url=$2 dist=${3:?usage: images/krew.sh VERSION REPOSITORY_URL DIST}
cat <<X
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata: {name: mqtt}
spec:
  version: v$version
  homepage: $url
  shortDescription: Inspect and operate Dunlin MQTT clusters
  platforms:
X
for archive in "$dist/dunlin-$version"-*.tar.gz; do
	platform=${archive##*/dunlin-"$version"-}; platform=${platform%.tar.gz}
	sum=$(sha256sum <"$archive")
	plugin=kubectl-mqtt
	[[ $platform != windows-* ]] || plugin+=.exe
	cat <<X
  - selector: {matchLabels: {os: ${platform%-*}, arch: ${platform#*-}}}
    uri: $url/releases/download/v$version/${archive##*/}
    sha256: "${sum%% *}"
    files: [{from: $plugin, to: .}, {from: LICENSE, to: .}]
    bin: $plugin
X
done
