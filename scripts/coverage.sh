# shellcheck shell=bash
# ./dev coverage [PATTERN]: runs the suites that match PATTERN, by default those of the short run, on a build for gcov.

# Atomic counters keep threads from making an untested line look tested. They are slow, so the simulated disk gets none.
build_instrumented() {
	mkdir -p build/coverage
	gcc -c tests/coverage/dump_at_exit.c -o build/coverage/dump_at_exit.o
	cmake --preset dev -B build/coverage --log-level=WARNING -DCMAKE_C_COMPILER=gcc -DPROTOFS_WERROR=OFF \
		-DCMAKE_C_FLAGS_DEBUG="-Og --coverage -fprofile-update=atomic -fprofile-exclude-files=/tests/lib/" \
		-DCMAKE_EXE_LINKER_FLAGS_DEBUG="dump_at_exit.o -Wl,--wrap=_exit" >/dev/null
	cmake --build build/coverage >&2
}

main() {
	local selection=(-L '^short$' -LE '^build$') result=0
	(($# <= 1)) || die "usage: ./dev coverage [PATTERN]"
	if (($# == 0)); then
		export PROTOFS_TEST_SHORT=1
	else
		selection=(-R "$1")
	fi
	need build test
	need_fuse
	say "Building build/coverage"
	build_instrumented
	find build/coverage -name '*.gcda' -delete
	# Tests compare standard error, so gcov must not complain there if it cannot write its counts.
	GCOV_ERROR_FILE=/dev/null timed tests ctest --test-dir build/coverage "${selection[@]}" \
		--parallel $((2 * $(nproc))) --no-tests=error --output-on-failure >&2 || result=$?
	tests/coverage/summary.py build/coverage
	((result == 0)) || die "some suites failed or none ran, so the coverage is incomplete"
}
