#!/usr/bin/env bash
# sanitized.sh SANITIZERS [NAME=VALUE...] PROGRAM [ARGUMENT...]
#
# Runs a suite of a sanitized build. A report from any of its processes fails it, also from a daemon in the background.
set -u
wrapper=(env)
reports=$(mktemp -d) || exit
trap 'rm -rf -- "$reports"' EXIT
chmod 1777 "$reports" # some cases run the program as another user

# Small fake stacks save AddressSanitizer page faults.
export ASAN_OPTIONS=detect_stack_use_after_return=1:max_uar_stack_size_log=17:log_path=$reports/asan:${ASAN_OPTIONS-}
export UBSAN_OPTIONS=print_stacktrace=1:log_path=$reports/ubsan:${UBSAN_OPTIONS-}
export TSAN_OPTIONS=second_deadlock_stack=1:suppressions=${0%/*}/tsan.supp:log_path=$reports/tsan:${TSAN_OPTIONS-}

if [[ $1 == thread ]]; then
	export CK_EXCLUDE_TAGS=sequential
	# ThreadSanitizer does not support the address-space randomization of recent kernels.
	if setarch -R true 2>/dev/null; then
		wrapper=(setarch -R env)
	fi
fi
"${wrapper[@]}" "${@:2}"
result=$?

# A process that is killed during its leak check leaves a note, but no finding.
while read -r report; do
	echo "FAILED: a sanitizer's report"
	cat -- "$report"
	result=1
done < <(grep -rlE 'SUMMARY|ERROR|FATAL|CHECK failed|runtime error|WARNING: ThreadSanitizer' "$reports")
exit "$result"
