#!/usr/bin/env bash
# Stands in for `rustdoc --test` in compatibility.sh. It writes the released and the current API of a public library as JSON.
# Both use the current dependencies.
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
rustdoc "${flags[@]}" --out-dir "$COMPATIBILITY_DIR/old" "$COMPATIBILITY_DIR/release/$source"
rustdoc "${flags[@]}" --out-dir "$COMPATIBILITY_DIR/new" "$source"
