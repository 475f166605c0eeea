# shellcheck shell=bash
# ./dev test: runs the tests and prints one summary. tests/README.md describes its forms.
#
# tests/CMakeLists.txt labels the suites: "full" ones are left out of the short run, "root" ones check more as root, and
# "sanitized" ones also run under the sanitizers.

jobs=$(nproc)

source scripts/lib/fuzz.sh

outcomes=()                      # arguments for tests/report.py
deferred=$root/build/dev/deferred # see tests/e2e/lib/deferred.py

# run_ctest PRESET ARGUMENT...: the outcome is in its report, not in the exit code
run_ctest() {
	local preset=$1 reports=$root/build/$1/reports${PROTOFS_TEST_SHORT:+-short} wrapper=()
	shift
	rm -rf "$reports"
	mkdir -p "$reports"

	# ThreadSanitizer does not support the address-space randomization of recent kernels.
	if [[ $preset == tsan ]] && setarch "$(uname -m)" -R true 2>/dev/null; then
		wrapper=(setarch "$(uname -m)" -R)
	fi

	# A daemon has no terminal, so sanitizer reports go to files. Two tests run per processor, because they spend
	# half of their time waiting for a disk or a server. Small fake stacks save AddressSanitizer page faults.
	ASAN_OPTIONS="detect_stack_use_after_return=1:max_uar_stack_size_log=17:log_path=$reports/asan:${ASAN_OPTIONS-}" \
		UBSAN_OPTIONS="print_stacktrace=1:log_path=$reports/ubsan:${UBSAN_OPTIONS-}" \
		TSAN_OPTIONS="second_deadlock_stack=1:suppressions=$root/tests/tsan.supp:log_path=$reports/tsan:${TSAN_OPTIONS-}" \
		"${wrapper[@]}" ctest --preset "$preset" --parallel $((2 * jobs)) \
		--test-output-size-passed 65536 --test-output-size-failed 1048576 \
		--output-junit "$reports/ctest.xml" "$@" >&2 || true
	outcomes+=("$preset=$reports/ctest.xml")

	local report
	for report in "$reports"/{asan,ubsan,tsan}.*; do
		[[ -e $report ]] || continue
		cat "$report" >&2
		# A process that is killed during its leak check leaves a note, but no finding.
		grep -qE 'SUMMARY|ERROR|FATAL|CHECK failed|runtime error|WARNING: ThreadSanitizer' "$report" || continue
		outcomes+=("failed:$preset:a sanitizer's report, ${report#"$root/"}"$'\n'"$(head -n 20 "$report")")
	done
}

# try_build PRESET [TARGET...]: a failed build counts as a failed test, and the run continues
try_build() {
	timed "build $1" build "$@" && return
	local errors
	errors=$(build "$@" 2>&1 | grep -E 'error:|undefined reference|CMake Error' | sed -n 1,8p || true) # repeats only the failed step
	outcomes+=("failed:$1:it does not build"$'\n'"$errors")
	return 1
}

# suites PRESET CTEST-ARGUMENT...: the names of the selected suites
suites() {
	ctest --test-dir "build/$1" -N "${@:2}" | sed -n 's/^ *Test *#[0-9]*: //p'
}

# run_suites PRESET CTEST-ARGUMENT...: if this user cannot mount, the run fails, but the other suites still run
run_suites() {
	local obstacle name mounting='^(e2e\.|torture\.|build\.interfaces)'
	obstacle=$(fuse_obstacle)
	if [[ -n $obstacle ]]; then
		say "This run will fail: $obstacle"
		outcomes+=("failed:$1:the suites that mount did not run. $obstacle")
		for name in $(suites "$@" | grep -E "$mounting"); do
			outcomes+=("skipped:$1/$name:needs a mount")
			[[ -z ${PROTOFS_TEST_SHORT-} ]] || touch "$deferred/$name"
		done
		set -- "$@" -E "$mounting"
		[[ -n $(suites "$@") ]] || return 0
	fi
	timed "test $1" run_ctest "$@"
}

# Replays each target's corpus, and fuzzes it briefly, one target per processor.
test_fuzz() {
	local target cause running=0 passed=build/fuzz/passed
	rm -rf "$passed"
	mkdir -p "$passed"
	for target in $(fuzz_targets); do
		((running < jobs)) || wait -n || true
		running=$((running < jobs ? running + 1 : running))
		{ fuzz_one "$target" 1 && touch "$passed/$target"; } &
	done
	wait
	for target in $(fuzz_targets); do
		if [[ -e $passed/$target ]]; then
			outcomes+=("passed:fuzz/$target")
		else
			cause=$(grep -aE -m 8 '^INFO: Seed|ERROR|SUMMARY|runtime error|invariant broken|^Base64' "build/fuzz/$target.log" || true)
			outcomes+=("failed:fuzz/$target:its input is in build/fuzz/findings"$'\n'"$cause")
		fi
	done
}

test_short() {
	need build test
	rm -rf "$deferred"
	mkdir -p "$deferred"
	try_build dev || return 0
	PROTOFS_TEST_SHORT=1 PROTOFS_TEST_DEFERRED=$deferred run_suites dev -LE '^full$'
	touch "$deferred/.complete"
}

# Uses the processor time that waiting tests leave. try_build repeats a failed build, and shows its errors.
build_ahead() {
	renice -n 19 -p "$BASHPID"
	build asan sanitized_programs fuzz_targets
	build tsan sanitized_programs
}

# Runs what the short run has skipped, or could not check without root. Its end-to-end cases use the release build.
test_rest() {
	local builder left
	[[ -e $deferred/.complete ]] || die "test: the short run has not finished. Run ./dev test first, or ./dev test --full"
	need build full
	build_ahead &>/dev/null &
	builder=$!
	if try_build dev; then
		run_suites dev -L '^(full|root)$' -LE '^e2e$'
	fi
	if try_build release e2e_programs; then
		left=$({ ls "$deferred" && suites release -L '^full$' -L '^e2e$'; } | paste -sd '|')
		PROTOFS_TEST_DEFERRED=$deferred run_suites release -R "^($left)$"
	fi
	timed "wait for the sanitizer builds" wait "$builder" || true
	if try_build asan sanitized_programs fuzz_targets; then
		PROTOFS_TEST_SHORT=1 run_suites asan -L '^sanitized$'
		timed fuzz test_fuzz
	fi
	if try_build tsan sanitized_programs; then
		PROTOFS_TEST_SHORT=1 CK_EXCLUDE_TAGS=sequential run_suites tsan -L '^sanitized$'
	fi
}

# test_one SUITE [CASE...]: builds, and runs SUITE in the foreground
test_one() {
	local preset=${PRESET-dev} name
	need build test
	build "$preset"
	name=$(suites "$preset" | grep -xF -e "$1" -e "e2e.$1" -e "unit.$1") ||
		die "no suite \"$1\". These exist: $(suites "$preset" | xargs)"
	shift
	if [[ $name =~ ^(unit|crash)\. ]] && (($# > 0)); then
		export CK_RUN_CASE=$1
		shift
	elif [[ $name =~ ^(e2e\.|build\.interfaces) ]] && (($# > 0)); then
		local cases=$*
		case $1 in
		-l) set -- --collect-only -qq ;;
		-*) ;; # options of pytest
		*) set -- -k "${cases// / or }" ;;
		esac
	fi
	local command
	mapfile -t command < <(ctest --test-dir "build/$preset" --show-only=json-v1 | jq -r --arg name "$name" \
		'.tests[] | select(.name == $name) | (.properties[] | select(.name == "ENVIRONMENT").value[]), .command[]')
	exec env "${command[@]}" "$@"
}

main() {
	link_mtab
	case ${1-} in
	'' | --quick)
		say "This takes about 20 minutes on two idle processors"
		test_short
		echo "Left to ./dev test --rest: the release build, the sanitizers, fuzzing, the cases below that say so," \
			"and these suites: $(suites dev -L '^full$' | xargs)" | fold -s -w 120
		;;
	--rest) test_rest ;;
	--full)
		say "This takes about an hour on two idle processors"
		test_short
		outcomes=("${outcomes[@]/#dev=/short=}")
		outcomes=("${outcomes[@]/#skipped:dev/skipped:short}")
		[[ ! -e $deferred/.complete ]] || test_rest # the summary reports a failed build
		;;
	-*) die "test: unknown option \"$1\"; see ./dev help" ;;
	*) test_one "$@" ;;
	esac
	say "Total: $SECONDS s"
	tests/report.py "${outcomes[@]}"
}
