#!/bin/bash
# A node of the cluster. It boots in three stages, each of which executes the next. Killing the first process kills the node.
#
# usage: node.sh boot NUMBER SANDBOX SERVERS
set -euo pipefail
stage=$1 number=$2 sandbox=${3-} servers=${4-}
name=n$number

boot() {
	# shellcheck source=tests/torture/kubernetes/cgroups.sh
	source "$(dirname -- "$0")/cgroups.sh"
	remove_cgroup "$name"
	join_cgroup "$name"
	exec unshare --mount --net --pid --uts --ipc --cgroup --kill-child "$0" enter "$number" "$sandbox" "$servers"
}

bind_read_only() {
	mount --bind "$1" "$2"
	mount -o remount,bind,ro "$2"
}

# Only the settings of the node's own network are writable.
mount_kernel_filesystems() {
	local setting controllers
	mount -t proc proc proc
	mount --bind proc/sys proc/sys
	mount --bind proc/sys/net proc/sys/net
	mount -o remount,bind,ro proc/sys
	# The kubelet insists on these values, so it is shown plain files.
	for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \
		kernel/keys/{root_maxkeys=1000000,root_maxbytes=25000000}; do
		echo "${setting#*=}" >"run/${setting##*/}"
		bind_read_only "run/${setting##*/}" "proc/sys/${setting%=*}"
	done
	# Linux lets a user namespace mount proc only if an uncovered one exists. Nothing uses this one.
	mkdir -m 700 run/unused run/unused/proc
	mount -t proc proc run/unused/proc
	mount -t sysfs sysfs sys
	mount -o remount,bind,ro sys
	mount -t tmpfs none sys/fs/cgroup
	while IFS=: read -r _ controllers _; do
		[[ -n $controllers ]] || continue
		mkdir "sys/fs/cgroup/${controllers#name=}"
		mount -t cgroup -o "${controllers/name=/none,name=}" cgroup "sys/fs/cgroup/${controllers#name=}"
	done </proc/self/cgroup
}

# Of the host, the node's root has only programs, read-only. It has no block device for a privileged pod to inherit.
enter() {
	local disk=$sandbox/state/$name dir
	mkdir -p "$disk" "$sandbox/logs/$name"
	mount --bind "$disk" "$disk"
	cd "$disk"
	mkdir -p usr servers share etc/cni/net.d proc sys dev run tmp root var/{lib,log} old
	for dir in bin sbin lib lib64; do
		ln -sfn "usr/$dir" "$dir"
	done
	ln -sfn /run var/run
	cp -a /etc/{passwd,group,ld.so.cache,alternatives,protocols,os-release} etc/
	cp "$0" init
	printf '%032d\n' "$number" >etc/machine-id
	echo 'nameserver 10.79.0.1' >etc/resolv.conf
	echo '127.0.0.1 localhost' >etc/hosts
	bind_read_only /usr usr
	bind_read_only "$servers" servers
	bind_read_only "$sandbox/state/share" share
	mount --bind "$sandbox/logs/$name" var/log
	mount -t tmpfs -o mode=755 none run
	mount -t tmpfs -o mode=755 none dev
	cp -a /dev/{null,zero,full,random,urandom,tty,fuse} dev/
	mkdir dev/shm
	ln -s /proc/self/fd dev/fd
	ln -s null dev/kmsg
	mount_kernel_filesystems
	hostname "$name"
	pivot_root . old
	umount -l /old
	mount --make-rshared /
	exec env -i HOME=/root PATH=/servers/kubernetes/bin:/servers/containerd/usr/bin:/usr/sbin:/usr/bin /init init "$number"
}

# cluster.py explains the addresses. There is no default route.
start_network() {
	local other
	ip link set lo up
	until ip link set eth0 up 2>/dev/null; do sleep 0.05; done
	ip address add "10.79.0.1$number/24" dev eth0
	for other in 1 2 3; do
		((other == number)) || ip route add "10.80.$other.0/24" via "10.79.0.1$other"
	done
	ip route add 10.81.0.0/24 dev eth0
	echo 1 >/proc/sys/net/ipv4/ip_forward
}

# Nothing asks for a lower OOM score or a higher resource limit than the caller has.
configure() {
	cat >/etc/cni/net.d/pods.conflist <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "ptp",
		 "ipam": {"type": "host-local", "subnet": "10.80.$number.0/24", "routes": [{"dst": "10.64.0.0/10"}]}}]}
	END
	cat >/etc/containerd.toml <<-END
		version = 2
		disabled_plugins = ["io.containerd.snapshotter.v1.aufs"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:test"
		restrict_oom_score_adj = true
		disable_apparmor = true
		cni = {bin_dir = "/servers/containerd/usr/lib/cni", conf_dir = "/etc/cni/net.d"}
	END
	cat >/etc/kubelet.yaml <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		cgroupDriver: cgroupfs
		failCgroupV1: false
		failSwapOn: false
		protectKernelDefaults: true
		oomScoreAdj: $(</proc/self/oom_score_adj)
		maxOpenFiles: $(ulimit -Hn)
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		clusterDNS: [10.79.0.1]
		clusterDomain: cluster.local
		makeIPTablesUtilChains: false
		volumePluginDir: /run/flex
		imageGCHighThresholdPercent: 100
		evictionHard: {nodefs.available: "0%"}
		nodeLeaseDurationSeconds: 16
		volumeStatsAggPeriod: 5s
	END
}

serve() {
	"$@" &>>"/var/log/$1.log" &
}

init() {
	start_network
	configure
	serve containerd --config /etc/containerd.toml
	until [[ -S /run/containerd/containerd.sock ]]; do sleep 0.05; done
	[[ -s /var/log/images.log ]] || ctr --namespace k8s.io images import /share/images.tar >/var/log/images.log
	serve kubelet --config /etc/kubelet.yaml --kubeconfig /share/kubeconfig --node-ip "10.79.0.1$number"
	serve kube-proxy --kubeconfig /share/kubeconfig --proxy-mode nftables --cluster-cidr 10.80.0.0/16 \
		--conntrack-max-per-core 0 --conntrack-tcp-timeout-{established,close-wait}=0 \
		--oom-score-adj "$(</proc/self/oom_score_adj)"
	wait
}

case $stage in
boot) boot ;;
enter) enter ;;
init) init ;;
esac
