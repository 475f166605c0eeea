#!/bin/sh
# The first process of a kernel that runs as a program (user-mode-linux), started by part_power.py: a store on a disk
# that is recorded (POWER_KIND=record, dm-log-writes) or cut off (drop, error: dm-flakey), and clients on its mount.
#
#   POWER_OUT     a directory of the host where results go
#   POWER_FS      ext4 or xfs, which is on ubda already      POWER_OPTIONS  of its mount
#   POWER_CASTS   for each session of the daemon its writers: "all/sync,dsync/root"      POWER_OPS  operations of all
#   POWER_PHASE   number of the first life; if it is not 0 there is a store already   POWER_SEED
#   POWER_TOOL    the program `power`      POWER_PROTOFS  the program
#
# The root is the host's, read-only, with /dev, /proc, /sys and /run of its own; /run/out is POWER_OUT. The end: "power:
# done" in its file log.
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
disk=/run/disk mnt=/run/mnt out=/run/out

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
mkdir $disk $mnt $out
mount -t hostfs -o "$POWER_OUT" none $out
exec >"$out/log" 2>&1

die() {
	echo "power: FAILED: $*"
	tail -n 30 "$out"/daemon.* 2>/dev/null
	halt
}

halt() {
	sync
	exec /usr/bin/env -i "$POWER_TOOL" off
}

load_modules() {
	modules=/usr/lib/uml/modules/$(uname -r)/kernel
	"$POWER_TOOL" insmod "$modules/drivers/md/dm-mod.ko" "$modules/drivers/md/dm-log-writes.ko" \
		"$modules/drivers/md/dm-flakey.ko" "$modules/fs/fuse/fuse.ko" || die "no modules"
}

# Creates /dev/dm-0, the disk under test.
make_disk() {
	size=$(($(cat /sys/block/ubda/size)))
	case $POWER_KIND in
	record) table="0 $size log-writes /dev/ubda /dev/ubdb" ;;
	*) table="0 $size flakey /dev/ubda 0 3600 0" ;;
	esac
	dmsetup create cut --noudevsync --noudevrules --table "$table" || die "no device"
}

# From now on all writes are lost, or fail; nothing is flushed before.
cut_command() {
	case $POWER_KIND in
	drop) feature=drop_writes ;;
	*) feature=error_writes ;;
	esac
	echo "dmsetup suspend --noudevsync --noflush --nolockfs cut &&
		dmsetup load cut --table '0 $size flakey /dev/ubda 0 0 3600 1 $feature' &&
		dmsetup resume --noudevsync --noflush --nolockfs cut"
}

start_daemon() {
	# Small limits, so that parts, caches and windows end often.
	"$POWER_PROTOFS" mount "$disk/store" "$mnt" -f -o flush_interval=500ms,segment_size=2M \
		>>"$out/daemon.$phase" 2>&1 &
	daemon=$!
	until mountpoint -q "$mnt"; do
		kill -0 $daemon 2>/dev/null || die "phase $phase: the daemon does not start"
		sleep 0.05 # sleeps: between polls
	done
}

work() {
	"$POWER_TOOL" work --mnt "$mnt" --seed "$POWER_SEED" --phase "$phase" \
		--ack "$ack" --sent "$out/sent" "$@" || die "phase $phase: the clients met an error"
}

# Every second session of the daemon ends in kill -9 while the clients work.
record() {
	ack=dm:cut
	phase=$POWER_PHASE
	for cast in $(echo "$POWER_CASTS" | tr / ' '); do
		"$POWER_TOOL" mark cut "life:$phase"
		start_daemon
		case $cast in
		all) set -- --ops "$POWER_OPS" ;;
		*) set -- --ops $((POWER_OPS / 4)) --writers "$cast" ;;
		esac
		if [ $((phase % 2)) = 0 ]; then
			work "$@" --cut "kill -9 $daemon"
			wait $daemon
			umount -l "$mnt"
		else
			work "$@"
			umount "$mnt" || die "phase $phase: umount"
			wait $daemon || die "phase $phase: the daemon ended with $?"
		fi
		phase=$((phase + 1))
	done
}

cut_off() {
	ack=file:$out/acknowledged
	phase=$POWER_PHASE
	start_daemon
	work --ops "$POWER_OPS" --cut "$(cut_command)"
	cat "$mnt/.protofs/.ctl/errors" >"$out/errors" 2>&1
	cp "$mnt/.protofs/.ctl/status" "$out/status" 2>&1
	kill -9 $daemon
}

load_modules
make_disk
mount -t "$POWER_FS" -o "$POWER_OPTIONS" /dev/dm-0 "$disk" || die "no file system"
# Log the writes of journal recovery now, while no other flush can overtake this one; see README.md.
sync /dev/dm-0 || die "cannot flush the disk"
if [ "$POWER_PHASE" = 0 ]; then
	"$POWER_PROTOFS" init --block-size 64K "$disk/store" || die "no store"
fi
if [ "$POWER_KIND" = record ]; then
	# What init has made is durable when it returns.
	"$POWER_TOOL" mark cut init
	record
	umount "$disk" || umount -l "$disk"
	dmsetup remove --noudevsync cut
else
	cut_off
fi
echo "power: done"
halt
