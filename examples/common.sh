# Shared by each example's run.sh. Examples run in a temporary directory, which is removed on exit.
set -euo pipefail

example=$(cd "$(dirname "$0")" && pwd)
# The first argument is the directory of Dunlin's binaries. The default is to search PATH.
[ $# = 0 ] || PATH=$(cd "$1" && pwd):$PATH
work=$(mktemp -d)
cd "$work"

finish() {
  local status=$? pid
  trap '' INT TERM HUP
  [ $status != 1 ] || tail -n 20 ./*.log >&2 2>/dev/null || true
  for pid in $(jobs -p | tac); do stop "$pid"; done
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 130' INT TERM HUP

say() { printf '\n== %s\n' "$*"; }

stop() {
  # After TERM, PostgreSQL would wait for its clients.
  kill -"$([ "$1" = "${postgres:-}" ] && echo INT || echo TERM)" "$1" 2>/dev/null || true
  wait "$1" || true
}

# need PROGRAM ADVICE
need() {
  command -v "$1" >/dev/null || { echo "$1 is not installed: $2" >&2; exit 127; }
}

# Prints the first unused port from $1 on.
free_port() {
  local port=$1
  while grep -qs ":$(printf %04X "$port") " /proc/net/tcp /proc/net/tcp6; do port=$((port + 1)); done
  echo "$port"
}

# Repeats a command until it succeeds, for about a minute.
await() {
  local deadline=$((SECONDS + 60))
  until "$@" >await.log 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "Timed out waiting for: $*" >&2; exit 1; }
    sleep 0.2
  done
}

# At a terminal, shows these lines and keeps the servers running.
linger() {
  [ -t 0 ] || return 0
  say "Try these in another terminal. Enter stops everything, and deletes the data"
  printf '%s\n' "$@"
  read -r || true
}
