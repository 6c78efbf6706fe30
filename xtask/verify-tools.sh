#!/usr/bin/env bash
# Checks that the tools for `make verify` are installed, so that no check is skipped unnoticed.
#   xtask/verify-tools.sh [deny] [helm] [npm] [machete]   exits with 1 if a tool is missing; skips the listed tools
#   xtask/verify-tools.sh advisories                      prints "advisories" where cargo-deny has a database of them
set -euo pipefail

if [ "${1:-}" = advisories ]; then
	if compgen -G "${CARGO_HOME:-$HOME/.cargo}/advisory-db*/*/" >/dev/null; then echo advisories
	else echo "no advisory database: advisories are not checked (make check-advisories downloads it)" >&2; fi
	exit
fi

for word in "$@"; do
	case $word in
	deny | helm | npm | machete) ;;
	*) echo "VERIFY_WITHOUT takes deny, helm, npm and machete, not $word" >&2; exit 2 ;;
	esac
done
missing=0
need() { # word, program, how to install it
	case " $left_out " in *" $1 "*) echo "skipped by VERIFY_WITHOUT: $2"; return ;; esac
	command -v "$2" >/dev/null && return
	echo "make verify needs $2: $3 (or skip its checks: make verify VERIFY_WITHOUT=$1)" >&2
	missing=1
}
left_out=$*
need deny cargo-deny 'cargo install --locked cargo-deny'
need helm helm 'curl -fsSL https://raw.githubusercontent.com/helm/helm/main/scripts/get-helm-3 | bash'
need npm npm 'install Node.js 26 or newer'
exit $missing
