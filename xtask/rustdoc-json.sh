#!/usr/bin/env bash
# Stands in for `rustdoc --test` in compatibility.sh. It writes a public library's API as JSON, for each baseline and the current tree.
# All use the current dependencies.
set -euo pipefail
flags=(-Z unstable-options --output-format json --document-hidden-items --cap-lints allow)
while [ $# != 0 ]; do
	case $1 in
	--test) source=${2#"$PWD/"}; shift ;;
	--crate-name | --extern | --cfg | -L) flags+=("$1" "$2"); shift ;;
	--edition=*) flags+=("$1") ;;
	esac
	shift
done
[[ $source =~ ^(operator/api|broker/shared/(admin-api|client|mqtt)|sdk/rust)/ ]] || exit 0
# The JSON output is unstable.
export RUSTC_BOOTSTRAP=1
for baseline in "$COMPATIBILITY_DIR"/baselines/*; do
	rustdoc "${flags[@]}" --out-dir "$baseline/old" "$baseline/release/$source"
done
rustdoc "${flags[@]}" --out-dir "$COMPATIBILITY_DIR/new" "$source"
