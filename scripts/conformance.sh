# shellcheck shell=bash
# ./dev conformance DIR [ARGUMENT...]: builds and runs a checkout of pjdfstest or xfstests, and compares the result with
# the known failures. The arguments select tests. PROTOFS names a program to test in place of the debug build.
# OPTIONS adds mount options, such as idmap. FOLLOWER=1 tests a follower of a cluster with writers=any.

build_pjdfstest() {
	[[ -f Makefile ]] || { autoreconf -if && ./configure; } || return
	make pjdfstest
}

build_xfstests() {
	make -j "$(nproc)"
}

# compare VERDICTS: prints the summary. Fails if a failure is new, or if no test ran.
compare() {
	awk 'NR == FNR { test = $1; sub(/^[^ ]+ +/, ""); cause[test] = $0; next }
	{ count[$2]++ }
	$2 == "passed" && $1 in cause { print "passed, but listed as a known failure:", $1 }
	$2 == "failed" && $1 in cause { print "known failure:", $1 ":", cause[$1] }
	$2 == "failed" && !($1 in cause) { print "NEW FAILURE:", $1; new++ }
	END {
		printf "%d passed, %d failed (%d new), %d skipped\n", count["passed"], count["failed"], new, count["skipped"]
		exit new > 0 || count["passed"] + count["failed"] == 0
	}' tests/conformance/known_failures.txt "$1"
}

main() {
	local checkout suite results program=$root/build/dev/bin/protofs
	(($# > 0)) || die "usage: ./dev conformance DIR [ARGUMENT...]"
	checkout=$(absolute "$1")
	shift
	if [[ -f $checkout/pjdfstest.c ]]; then
		suite=pjdfstest
	elif [[ -f $checkout/ltp/fsx.c ]]; then
		suite=xfstests
	else
		die "$checkout is not a checkout of pjdfstest or xfstests"
	fi
	((EUID == 0)) || die "$suite needs root"
	need_fuse
	need "$suite"
	if [[ -v PROTOFS ]]; then
		program=$(absolute "$PROTOFS")
	else
		build dev bin/protofs
	fi
	results=$root/build/conformance/$suite
	rm -rf -- "$results"
	mkdir -p -- "$results"
	say "Building $suite"
	(cd -- "$checkout" && "build_$suite") &>"$results/build.log" || die "cannot build $suite: see $results/build.log"
	timed "$suite" tests/conformance/run.sh "$suite" "$checkout" "$program" "$results" "$@" ||
		die "$suite did not finish, or fsck failed after it: see above"
	compare "$results/verdicts" || die "$suite failed: see $results"
}
