# shellcheck shell=bash
# ./dev fuzz SECONDS [NAME...]: fuzzes every target, or the named ones.

source scripts/lib/fuzz.sh

main() {
	local seconds=${1-} name failed=0
	[[ $seconds =~ ^[1-9][0-9]*$ ]] || die "fuzz: SECONDS must be a positive integer"
	shift
	build fuzz fuzz_targets
	local names=("$@")
	((${#names[@]})) || mapfile -t names < <(fuzz_targets)
	for name in "${names[@]}"; do
		[[ -x build/fuzz/tests/fuzz/fuzz_$name ]] ||
			die "fuzz: unknown target \"$name\": use one of $(fuzz_targets | xargs)"
		timed "fuzz $name for $seconds s" fuzz_one fuzz "$name" "$seconds" || failed=1
	done
	((failed == 0)) || die "the failing inputs are in build/fuzz/findings; after the fix, add them to" \
		"tests/fuzz/corpus"
}
