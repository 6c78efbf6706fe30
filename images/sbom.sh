#!/usr/bin/env bash
# Prints a CycloneDX SBOM: the crates and npm packages in a binary, and the system libraries shipped with it.
#   images/sbom.sh PACKAGE VERSION RUST_TARGET C_COMPILER
set -euo pipefail
package=$1 version=$2 target=$3 compiler=$4

crates() {
	"${CARGO:-cargo}" tree --quiet --locked --package "$package" --target "$target" --edges normal,no-proc-macro --prefix none --format '{p}|{l}' |
		sed -E 's/ \(\*\)$//; s#/# OR #g; s/^([^ ]+) v([^ |]+).*\|/cargo \1 \2 /'
}
# The console's runtime and build dependencies.
page() {
	[ "$package" != broker ] || jq --raw-output '.packages | to_entries[] | select(.key != "" and (.value | .dev or .optional or .devOptional | not))
		| "npm \(.key | sub(".*node_modules/"; "")) \(.value.version) \(.value.license // "")"' "$(dirname "$0")/../broker/console/package-lock.json"
}
libraries() {
	local library owner
	command -v dpkg-query >/dev/null || return 0
	for library in libc.so.6 libgcc_s.so.1; do
		library=$(readlink -f "$("$compiler" -print-file-name=$library)")
		# Debian lists some files under /lib, which is a link to /usr/lib.
		owner=$(dpkg-query --search "$library" 2>/dev/null || dpkg-query --search "${library#/usr}")
		dpkg-query --show --showformat "deb/$(. /etc/os-release && echo "$ID") "'${Package} ${Version}\n' "${owner%%: *}"
	done
}

{ crates; page; libraries; } | sort -u | jq --raw-input --null-input --arg name "mqtt-$package" --arg version "$version" '{
	bomFormat: "CycloneDX", specVersion: "1.5", version: 1,
	metadata: {component: {type: "application", name: $name, version: $version}},
	components: [inputs | split(" ") | {type: "library", name: .[1], version: .[2], purl: "pkg:\(.[0])/\(.[1] | sub("^@"; "%40"))@\(.[2] | @uri)"}
		+ (.[3:] | join(" ") | if . == "" then {} else {licenses: [{expression: .}]} end)]
}'
