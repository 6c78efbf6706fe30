#!/usr/bin/env bash
# Builds an earlier version once, and prints the path of its mqtt-broker. The same directory holds mqtt-operator, kubectl-mqtt
# and frames.wasm, the example extension.
#   e2e/previous.sh [COMMIT]      by default the last tag before this commit, or else the commit in e2e/PREVIOUS
#   e2e/previous.sh --if-built    builds and fetches nothing, and fails if the binaries are not there
#   DUNLIN_PREVIOUS_BROKER=PATH   use this binary instead
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -n "${DUNLIN_PREVIOUS_BROKER:-}" ]; then echo "$DUNLIN_PREVIOUS_BROKER"; exit; fi
. e2e/commit.sh
cargo=${CARGO:-cargo} wasm=wasm32-unknown-unknown

if [ "${1:-}" = --if-built ]; then
	commit=$(git rev-parse --verify --quiet "${2:-$(previous_version)}^{commit}" 2>/dev/null)
	[ -d "$cache/previous/$commit" ] && echo "$cache/previous/$commit/mqtt-broker"
	exit
fi

# dependencies KINDS: the workspace's direct dependencies from the registry with their resolved features, as lines of a manifest.
dependencies() {
	"$cargo" tree --quiet --locked --workspace --depth 1 --no-dedupe --color never --charset ascii --format '{p} <{f}>' |
		awk -v kinds="$1" '
			/^[a-z]/ { kind = "normal" }
			/^\[/ { kind = $0 }
			# Two versions of mimalloc cannot be linked in one workspace.
			/^.-- / && !/ \(\// && $2 != "mimalloc" && kind ~ kinds {
				alias = $2 "-" $3; gsub(/[.+]/, "-", alias)
				version = substr($3, 2); sub(/\+.*/, "", version)
				features = $NF; gsub(/[<>]/, "", features); gsub(/[^,]+/, "\"&\"", features)
				if (!seen[alias]++) printf "%s = { package = \"%s\", version = \"=%s\", default-features = false, features = [%s] }\n", alias, $2, version, features
			}'
}

# Gives the old tree today's dependency versions, features and profile, so that it reuses the libraries of `make test`.
share_dependencies() {
	sed -n '/^\[profile\.dev\]/,/^$/p' Cargo.toml >"$tree/profile.toml"
	mkdir -p "$tree/shared/src"
	touch "$tree/shared/src/lib.rs"
	{
		printf '[package]\nname = "shared"\nedition = "2024"\n[dependencies]\n'
		dependencies 'normal|dev'
		echo '[build-dependencies]'
		dependencies build
	} >"$tree/shared/Cargo.toml"
	git show "$commit:Cargo.toml" | sed 's/^members = \[/&"shared",/' >"$tree/Cargo.toml"
	cp Cargo.lock "$tree"
	(cd "$tree" && "$cargo" update --quiet --workspace) && return
	echo "== $commit can't use today's dependencies, so its own are built" >&2
	git archive "$commit" Cargo.toml Cargo.lock | tar -x -C "$tree"
}

commit=$(commit_of "${1:-$(previous_version)}")
programs=$cache/previous/$commit
check_out "$commit"
if [ ! -d "$programs" ]; then
	echo "== building the binaries of $commit" >&2
	share_dependencies
	# No test opens the old console.
	mkdir "$tree/page" && touch "$tree/page/index.html"
	DUNLIN_CONSOLE_DIR=$tree/page CARGO_INCREMENTAL=0 \
		build_tree debug "$programs" --config profile.toml --bin mqtt-broker --bin mqtt-operator --bin kubectl-mqtt
fi
if [ ! -f "$programs/frames.wasm" ] && [ -d "$tree/examples/extension" ] && [ -d "$(rustc --print target-libdir --target $wasm)" ]; then
	RUSTC_WORKSPACE_WRAPPER= "$cargo" build --quiet --locked --release --target $wasm \
		--manifest-path "$tree/examples/extension/Cargo.toml" --target-dir "$tree/target" >&2
	cp "$tree/target/$wasm/release/frames.wasm" "$programs"
fi
echo "$programs/mqtt-broker"
