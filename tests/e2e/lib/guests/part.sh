#!/bin/bash
# Process 1 of user-mode-linux for a torture part that needs a Lan. The host's directory GUEST_OUT has the part's command in
# `arguments`, one word on each line. It gets report.json, and then the file `ended`.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/run TMPDIR=/run/tmp

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
mkdir /run/lib /run/out /run/tmp
mount -t hostfs -o "$GUEST_OUT" none /run/out || mount -t hostfs -o "hostfs=$GUEST_OUT" none /run/out
ln -s /usr/lib/uml/modules /run/lib
modprobe -d /run -a fuse bridge veth nf_tables
mount -t fusectl none /sys/fs/fuse/connections

mapfile -t command </run/out/arguments
"${command[@]}" --out /run/out/report.json
sync
touch /run/out/ended
exec tail -f /dev/null # the kernel would panic if this process exited
