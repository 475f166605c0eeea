# shellcheck shell=bash
# ./dev lint [--sample [BASE]]: formatting and static analysis. The checks use build/lint, so they can run during a build.

jobs=$(nproc)

source scripts/lib/change.sh

lint_format() {
	find . -path ./build -prune -o -name '*.[ch]' -print0 |
		xargs -0 -r clang-format --dry-run -Werror
}

# The three analyzers share the work, and lint_planted checks that each does its part:
#   clang-tidy  leaks, use after free, double free, null dereferences, uninitialized values
#   gcc         allocations that are used without a check
#   cppcheck    array bounds
# The path-sensitive analysis of clang and gcc leaves tests and benchmarks out. The sanitizers check the tests.

database=build/lint/once/compile_commands.json # each chosen source once, as the preset dev compiles it

# Its analyzer does not know the builtin behind C23's va_start().
tidy=(clang-tidy-22 --quiet --extra-arg=-fno-caret-diagnostics
	'--extra-arg=-D__builtin_c23_va_start(list,...)=__builtin_va_start(list,0)')
tidy_model=--extra-arg=-include$root/tests/lint/model.h

# cppcheck ignores the cleanup attribute, assumes that a successful call leaves its result unset, and takes a list node
# on the stack for an escape. Null pointers and freed memory are the others' jobs. Debian's version cannot parse C23.
cppcheck=(build/servers/cppcheck/bin/cppcheck --quiet '--enable=warning,performance,portability' --library=bsd --inline-suppr
	--error-exitcode=1 '--suppress=*:/usr/include/*'
	--suppress={internalAstError,normalCheckLevelMaxBranches,memleak,deallocuse,uninitvar,autoVariables,'nullPointer*','ctu*'})

# gcc loses track of loop counters and of pointers that are stored in arrays, and takes dup3() for a leak.
gcc_analyzer=(-fanalyzer -fanalyzer-verbosity=1 -O1 -g0 -S -o /dev/null
	-Wno-analyzer-{malloc-leak,file-leak,fd-leak,out-of-bounds,null-dereference,null-argument,double-free,use-of-uninitialized-value})

# sources (product | tests)
sources() {
	jq -r --arg root "$root/" --arg kind "$1" \
		'.[].file | select((ltrimstr($root) | test("^(tests|bench)/")) == ($kind == "tests"))' "$database"
}

# tidy_each [OPTION...]: checks the files that standard input names
tidy_each() {
	xargs -r -d '\n' -n 8 -P "$jobs" "${tidy[@]}" -p "${database%/*}" "$@" 2>&1 |
		sed -E '/^(\[[0-9/]+\] Processing file |[^:]*\.c\.$)/d'
}

lint_tidy() {
	local result=0 modelled='/base/(hash_table|reterr)\.c$' # these define what the model replaces
	sources product | sed -E "\\#$modelled#d" | tidy_each "$tidy_model" || result=1
	sources product | sed -E "\\#$modelled#!d" | tidy_each || result=1
	# A test ends when realloc() fails, so it cannot leak the old buffer.
	sources tests | tidy_each '--checks=-clang-analyzer-*,-bugprone-suspicious-realloc-usage' || result=1
	return "$result"
}

lint_cppcheck() {
	"${cppcheck[@]}" --project="$database" -j "$jobs" --cppcheck-build-dir=build/lint/cppcheck
}

lint_analyzer() {
	local allocating
	allocating=$(sources product | xargs -d '\n' grep -lE '\b(malloc|calloc|realloc|strn?dup)\(') || true # a sample may have none
	jq -r --arg files "$allocating" --arg flags "${gcc_analyzer[*]}" '.[] | select(.file | IN($files | split("\n")[]))
		| "cd \(.directory | @sh) && \(.command | sub(" -o [^ ]+"; "")) \($flags)"' "$database" |
		xargs -r -d '\n' -n 1 -P "$jobs" sh -c
}

# reports_planted TOOL COMMAND...: COMMAND must fail, and report each line that is marked "TOOL: CHECK"
reports_planted() {
	local tool=$1 file=tests/lint/planted.c report marks line check result=0
	shift
	marks=$(grep -noP "/\* $tool: \K\S+" "$file") || return
	if report=$("$@" 2>&1); then
		say "$tool accepts $file"
		result=1
	fi
	while IFS=: read -r line check; do
		grep -q "$file:$line:.*\[.*$check" <<<"$report" && continue
		say "$file:$line: $tool does not report $check"
		result=1
	done <<<"$marks"
	return "$result"
}

lint_planted() {
	local file=tests/lint/planted.c flags=(-I. -D_GNU_SOURCE -std=c23 -Wall -Werror)
	# A compiler error would keep the analyzer from running, so the compiler's warnings get a run of their own.
	reports_planted tidy "${tidy[@]}" "$tidy_model" "$file" -- "${flags[@]}" -w &&
		reports_planted clang "${tidy[@]}" '--checks=-clang-analyzer-*' "$file" -- "${flags[@]}" &&
		reports_planted gcc gcc "${flags[@]}" "${gcc_analyzer[@]}" "$file" &&
		reports_planted cppcheck "${cppcheck[@]}" -I. -D_GNU_SOURCE "$file"
}

# The files in scripts/ share variables with dev, so each subcommand is checked together with it.
lint_shell() {
	local script
	for script in scripts/*.sh; do
		printf 'source %s\n' dev "$script" | shellcheck --shell bash --external-sources --check-sourced - || return
	done
	shellcheck .ci/run packaging/{mount,umount}.protofs packaging/{umount.fuse,protofs-generator} packaging/scripts/* || return
	find packaging tests bench docker \( -name '*.sh' -o -name '*.bash' \) -exec shellcheck {} +
}

# Tests need no annotations. The test modules that the benchmarks import are checked only at their call sites.
lint_python() {
	local mypy=(mypy --cache-dir "$root/build/mypy")
	flake8 &&
		MYPYPATH=tests/e2e/lib "${mypy[@]}" --check-untyped-defs --follow-imports silent bench &&
		MYPYPATH=tests/e2e/lib "${mypy[@]}" --strict --allow-untyped-calls --follow-imports silent \
			--ignore-missing-imports tests/e2e/lib/{damage_sweep,life,record_contract,computed_*.py,old_kernel.py,scale_lib.py} tests/torture/kubernetes &&
		"${mypy[@]}" --check-untyped-defs tests/report.py tests/coverage/summary.py &&
		"${mypy[@]}" --strict --ignore-missing-imports scripts/decrypt_bucket.py packaging/portable/libraries.py &&
		(cd clients/python && "${mypy[@]}" --strict --python-version 3.11 protofs)
}

lint_chart() {
	need_conda helm kubernetes-helm=4
	/usr/bin/python3 tests/lint/chart.py build/servers/helm/bin/helm
}

lint_includes() {
	tests/build/includes.sh "$root" &&
		ctest --test-dir build/lint --output-on-failure -R '^build\.layering$' >&2
}

# sampled_sources BASE: the changed sources, a quarter of those that include a changed header, and a sixteenth of all.
# Fails if the change is unknown, or concerns the analyzers themselves.
sampled_sources() {
	local changed
	changed=$(changed_files "$1") || return
	! grep -qE '(^|/)\.clang-tidy$|^tests/lint/model\.h$' <<<"$changed" || return
	echo "$changed"
	checkout_git grep -lF -f <(sed -nE 's|^(include/)?(.*\.h)$|\2|p' <<<"$changed") -- '*.c' | sample 4 || true
	checkout_git ls-files '*.c' | sample 16
}

# choose_sources [--sample [BASE]]: writes the database
choose_sources() {
	local chosen=build/lint/once/chosen
	if (($# > 0)) && choose_seed && sampled_sources "${2-}" >"$chosen"; then
		jq --arg root "$root/" --rawfile chosen "$chosen" '($chosen | split("\n") | INDEX(.)) as $set
			| unique_by(.file) | map(select($set[.file | ltrimstr($root)]))' build/lint/compile_commands.json >"$database"
		say "SEED=$SEED: analyzing $(jq length "$database") sources"
	else
		jq 'unique_by(.file)' build/lint/compile_commands.json >"$database"
	fi
}

main() {
	local check failed=()
	[[ $# == 0 || ($1 == --sample && $# -le 2) ]] || die "usage: ./dev lint [--sample [BASE]]"
	need build lint
	need_conda cppcheck cppcheck=2.20
	export GLIBC_TUNABLES=$huge_pages
	say "Configuring build/lint"
	cmake --preset dev -B build/lint --log-level=WARNING >/dev/null
	cmake --build build/lint --target csi_messages suite.build.layering >&2 # the first generates a header
	mkdir -p build/lint/{cppcheck,once}
	choose_sources "$@"
	for check in format includes shell chart planted cppcheck python tidy analyzer; do
		timed "lint $check" "lint_$check" >&2 || failed+=("$check")
	done
	((${#failed[@]} == 0)) || die "lint: ${failed[*]}"
	say "No findings"
}
