#!/usr/bin/env bash
# Prints a CycloneDX SBOM: the crates and npm packages in a binary, and the system libraries shipped with it.
#   images/sbom.sh PACKAGE VERSION RUST_TARGET BINARY [CROSS_COMPILER]
set -euo pipefail
package=$1 version=$2 target=$3 binary=$4 cross=${5:-}

crates() {
	"${CARGO:-cargo}" tree --quiet --locked --package "$package" --target "$target" --edges normal,no-proc-macro --prefix none --format '{p}|{l}' |
		sed -E 's/ \(\*\)$//; s#/# OR #g; s/^([^ ]+) v([^ |]+).*\|/cargo \1 \2 /'
}
# The console's runtime and build dependencies.
page() {
	[ "$package" != broker ] || jq --raw-output '.packages | to_entries[] | select(.key != "" and (.value | .dev or .optional or .devOptional | not))
		| "npm \(.key | sub(".*node_modules/"; "")) \(.value.version) \(.value.license // "")"' "$(dirname "$0")/../broker/console/package-lock.json"
}
# The file that rootfs.sh copies into the image.
path_of() {
	if [ -n "$cross" ]; then "$cross" -print-file-name="$1"; else ldd "$binary" | awk -v name="$1" '$1 == name { print $3 }'; fi
}
# A library that no Debian package owns, such as that of a separately installed GCC, is identified by its checksum.
libraries() {
	local name library owner
	for name in libc.so.6 libgcc_s.so.1; do
		library=$(readlink -f "$(path_of $name)")
		# Debian lists some files under /lib, which is a link to /usr/lib.
		if owner=$({ dpkg-query --search "$library" || dpkg-query --search "${library#/usr}"; } 2>/dev/null); then
			dpkg-query --show --showformat "deb/$(. /etc/os-release && echo "$ID") "'${Package} ${Version}\n' "${owner%%: *}"
		else
			echo "generic $name sha256:$(sha256sum <"$library" | cut -d ' ' -f 1)"
		fi
	done
}

{ crates; page; libraries; } | sort -u | jq --raw-input --null-input --arg name "mqtt-$package" --arg version "$version" '{
	bomFormat: "CycloneDX", specVersion: "1.5", version: 1,
	metadata: {component: {type: "application", name: $name, version: $version}},
	components: [inputs | split(" ") | {type: "library", name: .[1], version: .[2], purl: "pkg:\(.[0])/\(.[1] | sub("^@"; "%40"))@\(.[2] | @uri)"}
		+ (.[3:] | join(" ") | if . == "" then {} else {licenses: [{expression: .}]} end)]
}'
