# shellcheck shell=bash
# ./dev test: runs the tests and prints one summary. tests/README.md describes its forms, and tests/CMakeLists.txt the
# labels of the suites.

jobs=$(nproc)

source scripts/lib/change.sh
source scripts/lib/fuzz.sh

outcomes=()                       # arguments for tests/report.py
deferred=$root/build/dev/deferred # see tests/e2e/lib/deferred.py
changed=$root/build/dev/changed   # see tests/torture/part_mutation.py
mounting='^(e2e\.|torture\.|build\.interfaces)'

# --sample runs one in so many. Of the end-to-end suites it takes cases, and of the others whole suites.
declare -A one_in=([build]=2 [other]=3 [mutants]=8  [torture]=4 [release/e2e]=24 [asan/unit]=12 [asan/e2e]=24 [asan/fuzz]=6 [tsan/unit]=4 [tsan/e2e]=8)
threaded='^threads$' # the label of the suites for ThreadSanitizer

# suites PRESET CTEST-ARGUMENT...: the names of the selected suites
suites() {
	ctest --test-dir "build/$1" -N "${@:2}" | sed -n 's/^ *Test *#[0-9]*: //p'
}

# try_build PRESET TARGET...: a failed build counts as a failed test, and the run continues
try_build() {
	timed "build $1" build "$@" && return
	local errors
	errors=$(build "$@" 2>&1 | grep -E 'error:|undefined reference|CMake Error' | sed -n 1,8p || true) # repeats only the failed step
	outcomes+=("failed:$1:it does not build"$'\n'"$errors")
	return 1
}

# run_ctest PRESET SUITE...: the outcome is in its report, not in the exit code
run_ctest() {
	local preset=$1 names=${*:2} report=build/$1/reports/${#outcomes[@]}.xml
	mkdir -p "${report%/*}"
	rm -f "$report"
	# Two suites run per processor, because they spend half of their time waiting for a disk or a server.
	ctest --preset "$preset" --parallel $((2 * jobs)) -R "^(${names// /|})$" \
		--test-output-size-passed 1048576 --test-output-size-failed 1048576 --output-junit "$root/$report" >&2 || true
	outcomes+=("$preset=$report")
}

# run_suites PRESET SUITE...: if this user cannot mount, the run fails, but the other suites still run. Sets `ran`.
run_suites() {
	local preset=$1 obstacle name
	shift
	ran=()
	(($# > 0)) && try_build "$preset" "${@/#/suite.}" || return 0
	obstacle=$(fuse_obstacle)
	if [[ -n $obstacle ]]; then
		say "This run will fail: $obstacle"
		outcomes+=("failed:$preset:the suites that mount did not run. $obstacle")
	fi
	for name; do
		[[ -n $obstacle && $name =~ $mounting ]] || ran+=("$name")
	done
	((${#ran[@]} == 0)) || timed "test $preset" run_ctest "$preset" "${ran[@]}"
}

# run_deferred SUITE...: runs what is left of these suites, and notes what is left then
run_deferred() {
	local name repeated=
	rm -f "$deferred"/*.next
	PROTOFS_TEST_DEFERRED=$deferred run_suites dev "$@"
	((EUID == 0)) || repeated=$(suites dev -L '^root$' | xargs)
	for name in "${ran[@]}"; do
		if [[ -e $deferred/$name.next ]]; then
			mv -- "$deferred/$name"{.next,}
		elif [[ " $repeated " != *" $name "* ]]; then
			rm -- "$deferred/$name"
		fi
	done
}

test_short() {
	local names
	need build short
	configure dev
	rm -rf "$deferred"
	mkdir -p "$deferred"
	{ suites dev -LE '^torture$' && suites dev -R '^torture\.mutation$'; } | (cd "$deferred" && xargs touch)
	mapfile -t names < <(suites dev -L '^short$')
	PROTOFS_TEST_SHORT=1 run_deferred "${names[@]}"
}

test_rest() {
	local names
	[[ -d $deferred ]] || die "test: --rest continues a short run. Run ./dev test first, or ./dev test --full"
	need build full
	mapfile -t names < <(find "$deferred" -type f ! -name '*.next' -printf '%f\n')
	((${#names[@]} > 0)) || outcomes+=("passed:nothing was left")
	try_build dev all || return 0
	changed_files "${BASE-}" >"$changed" || one_in[mutants]=1
	CHANGED_FILES=$changed MUTANTS_ONE_IN=${one_in[mutants]} run_deferred "${names[@]}"
}

# A build costs as much as its sample, so the presets take turns. AddressSanitizer has every second one.
sampled_presets() {
	local others
	others=$(printf '%s\n' dev release tsan | SEED=$((SEED / one_in[build])) sample "${one_in[other]}" | xargs)
	printf '%s\n' "$others" asan | sample "${one_in[build]}" | xargs -n 1
}

# sampled PRESET: the suites that --sample runs on that build. SEED has chosen the build, and its quotient chooses these.
sampled() {
	local SEED=$((SEED / one_in[build] / one_in[other])) label=.
	[[ $1 != tsan ]] || label=$threaded
	case $1 in
	dev) suites dev -L '^torture$' -E '^torture\.mutation$' | sample "${one_in[torture]}" ;;
	*) suites "$1" -L '^e2e$' -L "$label" ;;&
	asan | tsan) suites "$1" -L '^(unit|crash)$' -L "$label" | sample "${one_in[$1/unit]}" ;;&
	asan) suites asan -L '^fuzz$' | sample "${one_in[asan/fuzz]}" ;;
	esac
}

# Uses the processor time that waiting tests leave. try_build repeats a failed build, and shows its errors.
build_samples() {
	local preset names
	for preset in $(sampled_presets | grep -vx dev); do
		configure "$preset"
		mapfile -t names < <(sampled "$preset")
		build "$preset" "${names[@]/#/suite.}"
	done
}

# fuzz_briefly TARGET...: one target per processor
fuzz_briefly() {
	local target cause running=0 passed=build/fuzz/passed
	rm -rf "$passed"
	mkdir -p "$passed"
	for target; do
		((running < jobs)) || wait -n || true
		running=$((running < jobs ? running + 1 : running))
		{ fuzz_one asan "$target" 3 && touch "$passed/$target"; } &
	done
	wait
	for target; do
		if [[ -e $passed/$target ]]; then
			outcomes+=("passed:fuzz/$target")
		else
			cause=$(grep -aE -m 8 '^INFO: Seed|ERROR|SUMMARY|runtime error|invariant broken|^Base64' "build/fuzz/$target.log" || true)
			outcomes+=("failed:fuzz/$target:its input is in build/fuzz/findings"$'\n'"$cause")
		fi
	done
}

test_sample() {
	local preset names
	need build full
	for preset in $(sampled_presets); do
		configure "$preset"
		mapfile -t names < <(sampled "$preset")
		PROTOFS_TEST_SAMPLE=${one_in[$preset/e2e]-1} run_suites "$preset" "${names[@]}"
		mapfile -t names < <(printf '%s\n' "${ran[@]}" | sed -n 's/^fuzz\.//p')
		((${#names[@]} == 0)) || timed fuzz fuzz_briefly "${names[@]}"
	done
}

test_full() {
	local pool
	for pool in "${!one_in[@]}"; do
		one_in[$pool]=1
	done
	threaded=.
	test_short
	PROTOFS_TEST_LONG=1 SWEEP=. CALLS=all KILLS=all TEST_TIMEOUT=86000 test_rest
	test_sample
}

# prepare_one SUITE [CASE...]: builds SUITE, and sets `one` to its command
prepare_one() {
	local preset=${PRESET-dev} name
	need build test
	configure "$preset"
	name=$(suites "$preset" | grep -xF -e "$1" -e "e2e.$1" -e "unit.$1") ||
		die "no suite \"$1\". These exist: $(suites "$preset" | xargs)"
	shift
	build "$preset" "suite.$name"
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
	mapfile -t one < <(ctest --test-dir "build/$preset" --show-only=json-v1 | jq -r --arg name "$name" \
		'.tests[] | select(.name == $name) | (.properties[] | select(.name == "ENVIRONMENT").value[]), .command[]')
	one=(env "${one[@]}" "$@")
}

# test_stress RUNS SUITE [CASE...]: several copies at once load the machine, and each run has another seed
test_stress() {
	local runs=${1-} copies=$((4 * jobs)) logs=build/stress copy run log
	[[ $runs =~ ^[1-9][0-9]*$ && $# -ge 2 ]] || die "usage: ./dev test --stress RUNS SUITE [CASE...]"
	shift
	prepare_one "$@"
	rm -rf "$logs"
	mkdir -p "$logs"
	say "Running $* $runs times, $copies at once"
	for ((copy = 0; copy < copies; copy++)); do
		for ((run = copy; run < runs; run += copies)); do
			log=$logs/$((SEED + run))
			if SEED=$((SEED + run)) "${one[@]}" &>"$log.log"; then rm "$log.log"; else mv "$log".{log,failed}; fi
			! compgen -G "$logs/*.failed" >/dev/null || break
		done &
	done
	wait
	log=$(find "$logs" -name '*.failed' | sort | sed -n 1p)
	[[ -n $log ]] || { say "All $runs runs passed" && exit; }
	cat "$log"
	die "a run failed. Again: SEED=$(basename "$log" .failed) ${PRESET:+PRESET=$PRESET }./dev test $*"
}

main() {
	link_mtab
	choose_seed
	case ${1-} in
	'' | --quick)
		say "This takes about three minutes on two idle processors"
		test_short
		echo "This was the short run. ./dev test --rest runs all other cases, and --sample a share of the sanitizers."
		;;
	--rest) test_rest ;;
	--sample) test_sample ;;
	--build-sample) build_samples && exit ;;
	--full)
		say "This takes hours"
		test_full
		;;
	--stress) test_stress "${@:2}" ;;
	-*) die "test: unknown option \"$1\"; see ./dev help" ;;
	*)
		prepare_one "$@"
		exec "${one[@]}"
		;;
	esac
	say "Total: $SECONDS s"
	tests/report.py "${outcomes[@]}"
}
