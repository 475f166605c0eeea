#!/bin/bash
# Runs main.py as process 1 of new mount, network and process namespaces. However it ends, the kernel then removes every
# process, mount and link of the cluster. This script removes the rest: the nodes' disks and the control groups.
#
# usage: sandbox.sh --check | sandbox.sh DIRECTORY [ARGUMENT...]
set -euo pipefail
here=$(dirname -- "$(realpath -- "$0")")
top=${here%/tests/*}
# shellcheck source=tests/torture/kubernetes/cgroups.sh
source "$here/cgroups.sh"

refuse() {
	echo "cannot run Kubernetes here: $*" >&2
	exit 1
}

check_host() {
	local group
	((EUID == 0)) || refuse "it needs root"
	[[ -e /sys/fs/cgroup/memory/tasks ]] ||
		refuse "it needs cgroup v1. Boot a test machine with systemd.unified_cgroup_hierarchy=0"
	while read -r group; do
		[[ -w $group ]] || refuse "$group is not writable. Use a virtual machine instead of a container"
	done < <(own_cgroups)
	unshare --mount --net --pid --cgroup --fork true || refuse "it needs the right to create namespaces"
	(($(awk '/^MemAvailable/ { print $2 }' /proc/meminfo) >= 10 << 20)) || refuse "it needs 10 GiB of free memory"
}

check_disk_and_kernel() {
	[[ $(stat -fc %T "$work") =~ ^(ext|xfs|btrfs) ]] || refuse "containers need $work on ext4, XFS or Btrfs"
	(($(df -k --output=avail "$work" | tail -1) >= 15 << 20)) || refuse "it needs 15 GiB of free space in $work"
	unshare --net sh -ec 'ip link add type bridge; ip link add type veth; nft add table ip probe' ||
		refuse "the kernel needs bridges, veth and nftables"
}

clean() {
	remove_cgroup "$cgroup"
	rm -rf --one-file-system -- "$work/state" "$work/enter"
}

finish() {
	local running
	trap '' INT TERM HUP
	running=$(jobs -pr)
	[[ -z $running ]] || { kill -KILL "$running" && wait; } 2>/dev/null || true
	clean
}

# write_enter PID: the script that runs a command in the sandbox
write_enter() {
	cat >"$work/enter" <<-END
		#!/bin/bash
		exec nsenter --target $1 --mount --net --pid=/proc/$1/ns/pid_for_children \\
		env -i -C "\$PWD" TERM="\$TERM" ${environment[*]@Q} "\${@:-bash}"
	END
	chmod +x "$work/enter"
}

check_host
[[ $1 != --check ]] || exit 0
umask 022
mkdir -p -- "$1"
work=$(realpath -- "$1")
shift
cgroup=protofs-kubernetes-$(stat -c %d-%i "$work")
servers=$top/build/servers
PATH=$servers/kubernetes/bin:$servers/helm/bin:$servers/etcd/usr/bin:$servers/containerd/usr/sbin:/usr/sbin:/usr/bin
# Nothing of the caller's environment gets in, least of all a KUBECONFIG or credentials.
environment=(PATH="$PATH" HOME="$work/state" KUBECONFIG="$work/state/share/kubeconfig" LC_ALL=C.UTF-8
	PYTHONPATH="$top/tests/e2e/lib" PROTOFS="$PROTOFS" SANDBOX="$work" AWS_EC2_METADATA_DISABLED=true)

exec {lock}<"$work"
flock -n "$lock" || refuse "another run uses $work"
clean # after a run that got SIGKILL
check_disk_and_kernel
trap finish EXIT
trap 'exit 130' INT TERM HUP
rm -rf -- "$work/logs"
mkdir -m 700 "$work/state" "$work/logs"
(
	join_cgroup "$cgroup"
	# On a busy host, the control plane and each node weigh as much as one process.
	echo 4096 >"$(own_cgroups | grep -E '^/sys/fs/cgroup/cpu[/,]')/cpu.shares"
	exec env -i "${environment[@]}" setsid setpriv --pdeathsig KILL \
		unshare --mount --net --pid --mount-proc --kill-child python3 -Bu "$here/main.py" "$@"
) &
write_enter $!
wait $!
