#!/bin/bash
# Process 1 of user-mode-linux in old_kernel.py. Runs the script /run/out/run, which the host has written into GUEST_OUT.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/run TMPDIR=/run

mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
mkdir /run/lib /run/out
ln -s /usr/lib/uml/modules /run/lib
modprobe -d /run fuse
mount -t fusectl none /sys/fs/fuse/connections
mount -t hostfs -o "$GUEST_OUT" none /run/out
ip link set lo up

bash /run/out/run
echo "END $? on $(uname -r)"
exec tail -f /dev/null # the kernel would panic if this process exited
