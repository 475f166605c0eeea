# shellcheck shell=bash
# ./dev lint: formatting and static analysis. The checks use build/lint, so they can run during a build.

jobs=$(nproc)

lint_format() {
	find . -path ./build -prune -o -name '*.[ch]' -print0 |
		xargs -0 -r clang-format --dry-run -Werror
}

# The sources as the preset dev compiles them.
sources() {
	jq -r '.[].file' build/lint/compile_commands.json | sort -u
}

lint_tidy() {
	sources | xargs -r -d '\n' -n 1 -P "$jobs" clang-tidy --quiet -p build/lint 2>/dev/null
}

# Some checks are left to clang and the sanitizers: cppcheck does not know the cleanup attribute, takes an
# errno-style function for one that may leave its result unset, and a list node on the stack for an escape.
lint_cppcheck() {
	cppcheck --project=build/lint/compile_commands.json --quiet -j "$jobs" \
		--enable=warning,performance,portability --inline-suppr --error-exitcode=1 \
		--suppress='*:/usr/include/*' --suppress=internalAstError \
		--suppress=memleak --suppress=uninitvar --suppress=autoVariables \
		--cppcheck-build-dir=build/lint/cppcheck
}

# gcc's own analyzer. Leaks and null pointers are left to clang's and to the
# sanitizers: gcc 12 loses track of a pointer that is stored in an array, or is set when another is; so
# are double frees and uninitialized values, where it forgets loop counters and what 0 means. The tests are
# left to cppcheck and clang-tidy: they would take most of the time here.
lint_analyzer() {
	jq -r --arg tests "$root/tests/" 'unique_by(.file)[] | select(.file | startswith($tests) | not)
		| "cd " + (.directory | @sh) + " && "
			+ (.command | sub(" -o [^ ]+"; " -o /dev/null")) + " -fanalyzer -fanalyzer-verbosity=1 -O1"
			+ " -Wno-analyzer-malloc-leak -Wno-analyzer-file-leak"
			+ " -Wno-analyzer-null-dereference -Wno-analyzer-null-argument"
			+ " -Wno-analyzer-double-free -Wno-analyzer-use-of-uninitialized-value"' \
		build/lint/compile_commands.json |
		xargs -r -d '\n' -n 1 -P "$jobs" sh -c
}

# The files in scripts/ share variables with dev, so each subcommand is checked together with it.
lint_shell() {
	local script
	for script in scripts/*.sh; do
		printf 'source %s\n' dev "$script" | shellcheck --shell bash --external-sources --check-sourced - || return
	done
	shellcheck .ci/run packaging/{mount,umount}.protofs packaging/protofs-generator packaging/deb/* || return
	find packaging tests bench docker \( -name '*.sh' -o -name '*.bash' \) -exec shellcheck {} +
}

# Tests need no annotations. The test modules that the benchmarks import are checked only at their call sites.
lint_python() {
	local mypy=(mypy --cache-dir "$root/build/mypy")
	flake8 &&
		MYPYPATH=tests/e2e/lib "${mypy[@]}" --check-untyped-defs --follow-imports silent bench &&
		"${mypy[@]}" --check-untyped-defs tests/report.py &&
		"${mypy[@]}" --strict --ignore-missing-imports scripts/decrypt_bucket.py &&
		(cd clients/python && "${mypy[@]}" --strict protofs)
}

lint_includes() {
	tests/build/includes.sh "$root" &&
		ctest --test-dir build/lint --output-on-failure -R '^build\.layering$' >&2
}

main() {
	local check failed=()
	need build lint
	say "Configuring build/lint"
	cmake --preset dev -B build/lint --log-level=WARNING >/dev/null
	mkdir -p build/lint/cppcheck
	for check in format includes shell python cppcheck tidy analyzer; do
		timed "lint $check" "lint_$check" >&2 || failed+=("$check")
	done
	((${#failed[@]} == 0)) || die "lint: ${failed[*]}"
	say "No findings"
}
