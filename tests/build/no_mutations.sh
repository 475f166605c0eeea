#!/usr/bin/env bash
# The switches of base/mutation.h are only in builds that ask for them: what is shipped has no trace of one.
#
# usage: no_mutations.sh SOURCE_DIR ON|OFF BUILT... (programs and libraries)
set -euo pipefail
source_dir=$1
wanted=$2
shift 2

# traces FILE: how many names of switches, of their variable and of their functions are in it
traces() {
	{
		strings -a "$1"
		nm -a "$1" 2>/dev/null || true
	} | grep -cE 'PROTOFS_MUTATION|MUTATE_|\bmutated\b' || true
}

found=0
for built in "$@"; do
	count=$(traces "$built")
	echo "$built: $count traces"
	found=$((found + count))
done
case $wanted in
ON) # what finds none must be able to find one
	((found > 0)) || { echo "the switches are on, and no trace was found"; exit 1; }
	;;
OFF)
	((found == 0)) || { echo "the switches are off, and left traces"; exit 1; }
	;;
*)
	echo "wrong use: $wanted"
	exit 2
	;;
esac

# Each has its place, and nobody asks for another one than those of the table.
cd "$source_dir"
table=$(sed -n 's/^\tM(\([A-Z0-9_]*\),.*/\1/p' base/mutation.h | sort)
used=$(grep -rhoE '\bMUTATE_[A-Z0-9_]+' engine cloud cluster tree fs store --include='*.c' --include='*.h' |
	sed 's/^MUTATE_//' | sort -u)
diff <(echo "$table") <(echo "$used") ||
	{ echo "base/mutation.h and the places of the switches differ (<: without a place)"; exit 1; }
echo "$(wc -l <<<"$table") switches, each in its place"
