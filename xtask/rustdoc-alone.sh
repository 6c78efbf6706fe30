#!/usr/bin/env bash
# A rustdoc wrapper for `make check-rustdoc`, which needs only warnings. Each crate gets an empty output directory, because
# rewriting a shared search index takes longer than generating the crate's own pages.
set -euo pipefail
pages=$(mktemp -d)
trap 'rm -rf "$pages"' EXIT
arguments=() before=
for argument; do
	[ "$before" != -o ] || argument=$pages
	arguments+=("$argument") before=$argument
done
rustdoc "${arguments[@]}"
