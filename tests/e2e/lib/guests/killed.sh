#!/bin/bash
# Process 1 of user-mode-linux in test_killed_daemon.py. Kills daemons while they wait for the lock of a directory,
# and prints a line for each. GUEST_PROTOFS is the program, and GUEST_PATIENCE the longest wait in seconds.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/run

await() {
	local end=$((SECONDS + GUEST_PATIENCE))
	until "$@" &>/dev/null; do
		((SECONDS < end)) || { echo "RESULT timed out: $*" && exit 1; }
		sleep 0.1 # sleeps: between polls
	done
}

has_ended() { [[ ! -e /proc/$1 ]]; }
is_mounted() { grep -q " $PWD/mnt " /proc/mounts; }
is_in_fsync() { [[ -e /proc/$1/fd/3 ]] && grep -q '^State:.S' "/proc/$1/status"; }
# This kernel has no wchan, but the guest has no disk either: little else is uninterruptible.
waits_for_lock() { grep -q '^State:.D' "/proc/$1"/task/*/status; }

# Arguments: a name, and a command that runs right before the kill.
trial() (
	mkdir -p "/run/$1/mnt" && cd "/run/$1" || exit
	"$GUEST_PROTOFS" create store --cloud "file://$PWD/bucket" --durability cloud >/dev/null
	"$GUEST_PROTOFS" mount store mnt -f &
	local daemon=$!
	await is_mounted
	echo old >mnt/atoms/by-name/record && cat mnt/atoms/in/record >/dev/null && sync mnt
	mv bucket away && touch bucket && echo new >mnt/atoms/in/other
	sync mnt/atoms/in & # holds the directory's lock while it waits for the bucket
	local holder=$!
	await is_in_fsync $holder
	echo new >mnt/atoms/by-name/record &
	await waits_for_lock $daemon
	"${@:2}"
	kill -KILL $daemon
	await has_ended $holder
	wait $holder && exit
	await has_ended $daemon
	echo "RESULT $1: $(LC_ALL=C ls mnt/ 2>&1)"
)

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
mkdir /run/lib
ln -s /usr/lib/uml/modules /run/lib
modprobe -d /run fuse

trial without-fusectl true
mount -t fusectl none /sys/fs/fuse/connections
trial mounted true
trial detached umount -lci mnt
echo "END"
exec tail -f /dev/null # the kernel would panic if this process exited
