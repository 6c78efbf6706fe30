# Shared by the installation tests.

# expect BEHAVIOUR WANTED FOUND
expect() {
	[ "$2" = "$3" ] || { echo "FAILED $1: wanted '$2', found '$3'" >&2; exit 1; }
	echo "ok   $1"
}

# expect_other BEHAVIOUR UNWANTED FOUND
expect_other() {
	[ "$2" != "$3" ] || { echo "FAILED $1: both are '$2'" >&2; exit 1; }
	echo "ok   $1"
}

# Runs a command until it succeeds, for at most 30 seconds.
eventually() {
	local deadline=$((SECONDS + 30))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $deadline ] || { "$@"; return; }
		sleep 0.2
	done
}
