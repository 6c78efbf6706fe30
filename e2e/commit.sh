# Builds of other commits. Shared by previous.sh and instructions.sh, which run in the repository's top folder.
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

# build_commit COMMIT PROFILE_FOLDER DESTINATION ARGUMENTS_OF_CARGO...: the destination appears with the programs, or not at all.
build_commit() (
	commit=$1 profile=$2 destination=$3; shift 3
	target=${CARGO_TARGET_DIR:-target}; mkdir -p "$target"; target=$(cd "$target" && pwd)
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	git archive "$commit" | tar -x -C "$work"
	cd "$work"
	# Both builds share their libraries. Cargo keeps the project's crates apart only by the wrapper's path, which is new each time.
	ln -s "$(command -v env)" env
	RUSTC_WORKSPACE_WRAPPER=$work/env CARGO_BUILD_BUILD_DIR=$target CARGO_TARGET_DIR=$work/target \
		"${CARGO:-cargo}" build --quiet --locked --workspace "$@" >&2
	mkdir -p programs "$(dirname "$destination")"
	find "target/$profile" -maxdepth 1 -type f -executable -exec cp {} programs \;
	rm -rf "$destination.new"
	mv programs "$destination.new"
	mv "$destination.new" "$destination"
)
