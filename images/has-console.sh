#!/usr/bin/env bash
# Fails if the broker embeds the placeholder page instead of the console. The binary is not run, so any architecture works.
#   images/has-console.sh BINARY
set -euo pipefail
binary=${1:?usage: images/has-console.sh BINARY}
if grep -qaF '<meta name="dunlin-console" content="missing">' "$binary"; then
	echo "$binary has no console: install Node.js 26 or newer with npm, or set DUNLIN_CONSOLE_DIR; then touch broker/build.rs and build again" >&2
	exit 1
fi
