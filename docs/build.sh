#!/usr/bin/env bash
# `make docs`: builds the manual as a searchable site in DIRECTORY/book. docs/README.md is its table of contents.
set -euo pipefail
site=${1:?usage: docs/build.sh DIRECTORY}
command -v mdbook >/dev/null || { echo "make docs needs mdBook: cargo install --locked mdbook" >&2; exit 1; }
cd "$(dirname "$0")/.."

# The site has the layout of the repository, so that relative links work in both.
rm -rf "$site/src"; mkdir -p "$site/src"
git ls-files -z --cached --others --exclude-standard '*.md' docs examples sdk charts LICENSE | tar --null -cf - -T - | tar -xf - -C "$site/src"
cp docs/book.toml "$site"
cd "$site/src"

title() { sed -n '/^# /{s///p;q;}' "$1"; }
summary=$(
	printf '# Summary\n\n[Dunlin](README.md)\n[Contents](docs/README.md)\n'
	sed -n -e 's|](|](docs/|; s|docs/\.\./||; /^- /p' -e 's/^## /# /p' docs/README.md
	for page in docs/develop/adr/*.md; do echo "- [$(title "$page")]($page)"; done
	echo '# Examples and other pages'
)
while read -r page; do
	[[ $summary != *"($page)"* ]] || continue
	case $page in
	docs/*) echo "add $page to docs/README.md" >&2; exit 1 ;;
	*) summary+=$'\n'"- [$(title "$page")]($page)" ;;
	esac
done < <(find -- * -name '*.md' | sort)
echo "$summary" >SUMMARY.md
mdbook build ..
echo "Open $site/book/index.html"
