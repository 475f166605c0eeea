#!/usr/bin/env bash
# What the manual points at is there: files, headings, and the functions that docs/internals/architecture.md names.
#
# usage: manual.sh SOURCE_DIR
set -euo pipefail
cd "$1"
failed=0

wrong() {
	echo "$1"
	failed=1
}

# A definition begins its line, in C with its type and in Python with def; a prototype ends in a semicolon.
functions=0
while IFS='|' read -r function file; do
	functions=$((functions + 1))
	grep -qsE "^([[a-zA-Z].*[ *]| +def )$function\([^;]*\$" "$file" ||
		wrong "docs/internals/architecture.md: $file has no function $function()"
done < <(sed -nE 's/^\| .([a-z_0-9]+). \| ([a-z_/]+\.(c|py)) \|.*/\1|\2/p' docs/internals/architecture.md)
((functions >= 30)) || wrong "docs/internals/architecture.md: only $functions functions were found in its tables"

# anchors FILE: the headings as links name them
anchors() {
	sed -nE 's/^#+ //p' "$1" | tr '[:upper:]' '[:lower:]' | sed -E 's/[^a-z0-9 _-]//g; s/ /-/g'
}

links=0
while IFS= read -r page; do
	while IFS= read -r link; do
		links=$((links + 1))
		target=${link%%#*}
		target=${target:+$(dirname "$page")/$target}
		target=${target:-$page}
		if [[ ! -e $target ]]; then
			wrong "$page: there is no $link"
		elif [[ $link == *'#'* ]] && ! grep -qxF -- "${link#*#}" <(anchors "$target"); then
			wrong "$page: there is no heading $link"
		fi
	done < <(grep -oE '\]\([^)]+\)' "$page" | sed -E 's/^\]\(//; s/\)$//' | grep -vE '^https?://' || true)
done < <(find . -name '*.md' -not -path './build/*' -not -path './.*')
((links >= 30)) || wrong "only $links links were found"

((failed == 0)) || exit 1
echo "$functions functions and $links links lead somewhere"
