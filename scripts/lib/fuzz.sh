# shellcheck shell=bash
# Runs the libFuzzer targets, which the presets fuzz and asan build.

fuzz_targets() {
	local program
	for program in build/fuzz/tests/fuzz/fuzz_*; do
		[[ -x $program ]] && echo "${program##*/fuzz_}"
	done
	return 0
}

# fuzz_one PRESET NAME SECONDS: new inputs go to build/fuzz/corpus, failing ones to build/fuzz/findings
fuzz_one() {
	local preset=$1 name=$2 seconds=$3 seeds=tests/fuzz/corpus/$2
	local corpus=build/fuzz/corpus/$2 findings=build/fuzz/findings/$2 log=build/fuzz/$2.log
	mkdir -p "$corpus" "$findings"
	local corpora=("$corpus") dictionary=tests/fuzz/dictionaries/$name.dict
	[[ -d $seeds ]] && corpora+=("$seeds")
	[[ -f $dictionary ]] && corpora+=("-dict=$dictionary")
	"build/$preset/tests/fuzz/fuzz_$name" -seed="${SEED-0}" -max_total_time="$seconds" -timeout=10 \
		-rss_limit_mb=2048 -print_final_stats=1 -artifact_prefix="$findings/" \
		"${corpora[@]}" >"$log" 2>&1 || {
		tail -n 60 "$log" >&2
		return 1
	}
	sed -n "s/^stat::number_of_executed_units: */    $name: inputs tried: /p" "$log" >&2
}
