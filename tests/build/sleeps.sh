#!/usr/bin/env bash
# No test sleeps without saying why. ../README.md has the alternatives.
#
# usage: sleeps.sh SOURCE_DIR
set -euo pipefail
cd "$1"

calls='\b(u|nano|clock_nano)?sleep\(|sleep_ms\(|from time import .*sleep'
commands='\bsleep("?,)? "?[0-9.$]'
# A stated reason, the pause of a shell's polling loop, and a process that only waits to be killed.
allowed='(#|/\*) sleeps: \w|sleep [0-9.]+; done|sleep("?,)? "?1000\b'

sleeps=$(grep -rnE "$calls|$commands" --include='*.'{c,h,py,sh} --exclude=sleeps.sh tests clients/python/tests)
if grep -vE "$allowed" <<<"$sleeps"; then
	echo 'These lines sleep. Wait for a condition instead: see "Waiting" in tests/README.md.'
	exit 1
fi
