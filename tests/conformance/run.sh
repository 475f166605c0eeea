#!/usr/bin/env bash
# run.sh (pjdfstest | xfstests) CHECKOUT PROTOFS RESULTS [ARGUMENT...]
#
# Runs a built checkout on fresh stores. RESULTS/verdicts gets a line "TEST passed|failed|skipped" for each test.
# With FOLLOWER=1, each store is a follower in a cluster of three with writers=any.
# The mounts, processes, accounts and mount helpers live in private namespaces, and end with this script.
set -euo pipefail

if (($$ != 1)); then
	work=$(mktemp -d /var/tmp/protofs.XXXXXX)
	trap 'rm -r -- "$work"' EXIT
	unshare --mount --net --ipc --pid --mount-proc --kill-child "$0" "$work" "$@"
	exit
fi
work=$1 suite=$2 checkout=$3 program=$4 results=$5
shift 5
options=allow_other${OPTIONS:+,$OPTIONS}
packaging=$(dirname -- "$(readlink -f -- "$0")")/../../packaging

# overlay DIR: discards later changes of DIR
overlay() {
	mkdir -p "$work"/{upper,overlay}"$1"
	mount -t overlay -o "lowerdir=$1,upperdir=$work/upper$1,workdir=$work/overlay$1" overlay "$1"
}

# The stores get a disk of their own, because some tests fill it.
prepare() {
	truncate -s 16G "$work/disk"
	mkfs.ext4 -q "$work/disk"
	mount -o loop "$work/disk" "$work"
	mkdir "$work"/{bin,sbin,test,scratch}
	install "$program" "$work/bin/protofs"
	install "$packaging"/{mount,umount}.protofs "$work/sbin"
	overlay /usr/sbin
	ln -sf "$work/sbin/mount.protofs" /usr/sbin/mount.fuse.protofs
	ln -sf "$work/sbin/umount.protofs" /usr/sbin/umount.fuse.protofs
	install "$packaging/umount.fuse" /usr/sbin
	PATH=$work/bin:$PATH
	ip link set lo up
	if [[ ${FOLLOWER-} ]]; then
		make_follower test 7420
		make_follower scratch 7430
	else
		protofs init --layout files "$work/test.store" >/dev/null
		protofs init --layout files "$work/scratch.store" >/dev/null
	fi
}

# make_follower NAME PORT: NAME.store joins two running members with writers=any. They keep their majority while it is unmounted.
make_follower() {
	local first=$work/$1.1 second=$work/$1.2 third=$work/$1
	mkdir "$first" "$second"
	protofs init --layout files "$first.store"
	protofs cluster create "$first.store" --listen "127.0.0.1:$2"
	protofs mount "$first.store" "$first" -o "$options,writers=any"
	protofs cluster join "$second.store" "$(protofs cluster invite -q "$first")" --listen "127.0.0.1:$(($2 + 1))"
	protofs mount "$second.store" "$second" -o "$options"
	protofs cluster join "$third.store" "$(protofs cluster invite -q "$first")" --listen "127.0.0.1:$(($2 + 2))"
	protofs mount "$third.store" "$third" -o "$options"
	protofs cluster wait "$third"
	protofs umount "$third"
} >/dev/null

run_pjdfstest() {
	local tests=("${@:-}")
	mount -t fuse.protofs -o "$options" "$work/test.store" "$work/test"
	(cd "$work/test" && prove --recurse --failures "${tests[@]/#/$checkout/tests/}") | tee "$results/log" || true
	grep -q '^Result: ' "$results/log"
	awk 'match($0, /[^\/]+\/[0-9]+\.t /) {
		verdict[substr($0, RSTART, RLENGTH - 1)] = /\(Wstat: / && !/Wstat: 0 .*Failed: 0/ ? "failed" : "passed"
		last = substr($0, RSTART, RLENGTH - 1)
	}
	/Parse errors/ { verdict[last] = "failed" }
	END { for (test in verdict) print test, verdict[test] }' "$results/log" | sort >"$results/verdicts"
}

run_xfstests() {
	local user
	overlay /etc
	for user in fsgqa fsgqa2 123456-fsgqa; do
		id "$user" &>/dev/null || useradd --no-log-init --user-group --create-home --base-dir "$work" --shell /bin/bash "$user"
	done
	# xfstests requires that df prints the type without a subtype.
	printf '#!/bin/sh\n/bin/df "$@" | sed "s/ fuse.protofs / fuse /"\n' | install /dev/stdin "$work/bin/df"
	# It unmounts by device, but umount takes any directory for a mountpoint.
	install /dev/stdin "$work/bin/umount" <<-'TEXT'
		#!/bin/bash
		exec /bin/umount "${@%.store}"
	TEXT
	cat >"$work/config" <<-TEXT
		export FSTYP=fuse FUSE_SUBTYP=.protofs
		export TEST_DEV=$work/test.store TEST_DIR=$work/test TEST_FS_MOUNT_OPTS=-o$options
		export SCRATCH_DEV=$work/scratch.store SCRATCH_MNT=$work/scratch MOUNT_OPTIONS=-o$options
	TEXT
	(($# > 0)) || set -- -g generic/quick
	(cd "$checkout" && HOST_OPTIONS=$work/config RESULT_BASE=$results ./check "$@") | tee "$results/log" || true
	awk 'function mark(first, word) { for (i = first; i <= NF; i++) verdict[$i] = word }
	/^Ran:/ { mark(2, "passed") }
	/^Not run:/ { mark(3, "skipped") }
	/^Failures:/ { mark(2, "failed") }
	/^Interrupted!/ { exit 1 }
	END { for (test in verdict) print test, verdict[test] }' "$results/log" | sort >"$results/verdicts"
}

# The suites cannot check a FUSE filesystem themselves.
check_stores() {
	local name
	for name in test scratch; do
		! mountpoint -q "$work/$name" || umount "$work/$name"
		protofs fsck "$work/$name.store"
	done
	[[ ${FOLLOWER-} ]] || return 0
	for name in {test,scratch}.{1,2}; do
		protofs umount "$work/$name"
		protofs fsck "$work/$name.store"
	done
}

umask 022
prepare
[[ ! ${FOLLOWER-} ]] || options+=,election_timeout=1m # so that another member always wins
"run_$suite" "$@"
check_stores
