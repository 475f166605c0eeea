# shellcheck shell=bash
# Runs the libFuzzer targets, which the preset asan builds.

fuzz_targets() {
	local program
	for program in build/asan/tests/fuzz/fuzz_*; do
		[[ -x $program ]] && echo "${program##*/fuzz_}"
	done
	return 0
}

# fuzz_one NAME SECONDS: new inputs go to build/fuzz/corpus, failing ones to build/fuzz/findings
fuzz_one() {
	local name=$1 seconds=$2 seeds=tests/fuzz/corpus/$1
	local corpus=build/fuzz/corpus/$1 findings=build/fuzz/findings/$1 log=build/fuzz/$1.log
	mkdir -p "$corpus" "$findings"
	local corpora=("$corpus") dictionary=tests/fuzz/dictionaries/$name.dict
	[[ -d $seeds ]] && corpora+=("$seeds")
	[[ -f $dictionary ]] && corpora+=("-dict=$dictionary")
	"build/asan/tests/fuzz/fuzz_$name" -max_total_time="$seconds" -timeout=10 \
		-rss_limit_mb=2048 -print_final_stats=1 -artifact_prefix="$findings/" \
		"${corpora[@]}" >"$log" 2>&1 || {
		tail -n 60 "$log" >&2
		return 1
	}
	sed -n "s/^stat::number_of_executed_units: */    $name: inputs tried: /p" "$log" >&2
}
