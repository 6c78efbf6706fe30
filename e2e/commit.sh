# Builds of other commits. The scripts that source this file run in the repository's root.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dunlin

# The last tag before this commit, or else the commit in e2e/PREVIOUS.
previous_version() { git describe --tags --abbrev=0 HEAD^ 2>/dev/null || sed 's/#.*//' e2e/PREVIOUS | tr -d '[:space:]'; }

# commit_of NAME: its full hash. A shallow clone fetches it.
commit_of() {
	git rev-parse --verify --quiet "$1^{commit}" && return
	git fetch --quiet --depth 1 origin "$1" 2>/dev/null || true
	git rev-parse --verify --quiet "$1^{commit}" && return
	echo "$1 is not a commit of this repository: check the name, or fetch the history (git fetch --unshallow --tags)" >&2
	return 1
}

# check_out COMMIT: extracts it into $tree, inside the temporary directory $work.
check_out() {
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	tree=$work/release
	mkdir "$tree"
	git archive "$1" | tar -x -C "$tree"
	# One compiler for both trees, so that they share their libraries.
	cp rust-toolchain.toml "$tree"
}

# build_tree PROFILE_DIRECTORY DESTINATION ARGUMENTS_OF_CARGO...: builds the binaries and creates DESTINATION atomically.
build_tree() (
	profile=$1 destination=$2; shift 2
	target=${CARGO_TARGET_DIR:-target}; mkdir -p "$target"; target=$(cd "$target" && pwd)
	cd "$tree"
	# Both builds share their libraries. Cargo keeps the project's crates apart only by the wrapper's path, which is new each time.
	ln -s "$(command -v env)" env
	RUSTC_WORKSPACE_WRAPPER=$tree/env CARGO_BUILD_BUILD_DIR=$target CARGO_TARGET_DIR=$tree/target \
		"${CARGO:-cargo}" build --quiet --locked --workspace "$@" >&2
	mkdir -p programs "$(dirname "$destination")"
	find "target/$profile" -maxdepth 1 -type f -executable -exec cp {} programs \;
	rm -rf "$destination.new"
	mv programs "$destination.new"
	mv "$destination.new" "$destination"
)
