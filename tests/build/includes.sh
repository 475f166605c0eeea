#!/usr/bin/env bash
# The table of includes, as far as the include roots cannot enforce it: foreign headers lie in
# /usr/include, open to all, and a path with ".." leaves any root.
#
# usage: includes.sh SOURCE_DIR
set -euo pipefail
cd "$1"

# Who may include which foreign headers, as a pattern of header names. What is not here is free:
# libc and the kernel.
declare -A owners=(
	['xxhash\.h']="base"
	['liburing\.h|liburing/.*']="engine bench"
	['curl/.*|openssl/.*']="net cloud cluster csi bench"
	['zstd(_errors)?\.h']="cloud"
	['expat\.h']="cloud"
	['archive(_entry)?\.h']="admin"
	['ini\.h']="store"
	['(libmount/)?libmount\.h']="process"
	['microhttpd\.h']="daemon cmd"
	['(fuse3/)?fuse(_.*)?\.h']="fs cmd bench e2e"
	['yajl/.*']="cloud cluster codec process fs admin cmd csi"
	['nghttp2/.*|protobuf-c/.*']="csi"
	['check\.h']="tests"
)

failed=0
complain() {
	echo "$1"
	failed=1
}

# every #include as "file:line:name"
includes=$(grep -rHnoE '^[[:space:]]*#[[:space:]]*include[[:space:]]*[<"][^>"]+' \
	--include='*.[ch]' --exclude-dir=build |
	sed -E 's/:[[:space:]]*#[[:space:]]*include[[:space:]]*[<"]/:/' || true)
[[ -n $includes ]] || complain "no #include found under $1"

while IFS=: read -r file line name; do
	module=${file%%/*}
	[[ $name != *..* ]] || complain "$file:$line: \"$name\" leaves the module by \"..\""
	for pattern in "${!owners[@]}"; do
		[[ $name =~ ^($pattern)$ ]] || continue
		# a unit test may include what its module may
		user=$module
		[[ $file =~ ^tests/(unit/)?([^/]+)/ ]] && user="tests ${BASH_REMATCH[2]}"
		allowed=no
		for candidate in $user; do
			[[ " ${owners[$pattern]} " == *" $candidate "* ]] && allowed=yes
		done
		[[ $allowed == yes ]] ||
			complain "$file:$line: <$name> is for ${owners[$pattern]// /, } only"
	done
done <<<"$includes"

# These make it easy to take a failed listing for a short one.
while IFS=: read -r file line _; do
	complain "$file:$line: list directories through base/os/dir_iter.h"
done < <(grep -rHnE '[ (!](readdir|scandir|fts_open)\([^0-9]' --include='*.c' --exclude=dir_iter.c \
	--exclude-dir={build,tests,bench})

while IFS=: read -r file line _; do
	complain "$file:$line: use the checked locks of base/lock.h"
done < <(grep -rHnE 'pthread_(mutex|rwlock|spin|cond_[a-z]*wait)' --include='*.[ch]' --exclude-dir={build,tests,bench} |
	grep -v '^base/lock\.[ch]:')

while read -r name; do
	grep -rqF "$name)" --include='*.c' --exclude-dir={build,tests,bench} || complain "base/lock_order.c: no lock is named $name"
done < <(grep -oP '^\t\{\K"[^"]+"' base/lock_order.c)

((failed)) || echo "$(wc -l <<<"$includes") includes, all within the table"
exit "$failed"
