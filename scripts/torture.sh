# shellcheck shell=bash
# ./dev torture [MINUTES] [OPTION...]: the long form of the fault-injection tests; see tests/torture/README.md.

source scripts/lib/debian.sh

# ./dev torture boot: the package in a virtual machine.
torture_boot() {
	need build guest
	need_fuse
	"$root/dev" package deb
	PROTOFS=$root/build/release/bin/protofs exec python3 -B tests/torture/boot.py "$@" build/release/packages/protofs_*.deb
}

# ./dev torture archive [SYSTEM...]: the archive and the rpm on other systems.
torture_archive() {
	local system machines=(x86_64) roots=$root/build/roots
	local bare=(bash dash coreutils diffutils grep tar gzip mount util-linux fuse3 libexpat1 libzstd1)
	[[ $EUID == 0 && $(uname -m) == x86_64 ]] || die "this needs root on x86-64"
	(($# > 0)) || set -- old new arm64 kernel
	umask 022
	need build guest ceph
	need_fuse
	for system; do
		case $system in
		old) debian_unpack "$roots/old" bullseye amd64 "${bare[@]}" libcurl4 ;;
		new) debian_unpack "$roots/new" sid amd64 "${bare[@]}" libcurl4t64 libarchive13t64 ;;
		arm64)
			debian_unpack "$roots/arm64" bookworm amd64 "${bare[@]}" qemu-user-static
			debian_unpack "$roots/arm64/emulated" bookworm arm64 libcurl4 libexpat1 libmount1 libzstd1
			machines+=(aarch64)
			;;
		kernel) ;;
		*) die "unknown system \"$system\": use old, new, arm64 or kernel" ;;
		esac
		[[ ! $system =~ old|kernel ]] || need_conda el9 sysroot_linux-64=2.34 openssl=3.0
	done
	"$root/dev" package "${machines[@]}"
	exec python3 -B tests/torture/archive.py "$@"
}

# ./dev torture kubernetes [PART...] [OPTION...]: the CSI driver and the StatefulSet in a real cluster.
torture_kubernetes() {
	local dir=$root/tests/torture/kubernetes args=() old
	if [[ " $* " =~ \ (-h|--help)\  ]]; then
		exec cat "$dir/README.md"
	fi
	"$dir/sandbox.sh" --check || exit
	need build kubernetes
	need_fuse
	need_conda kubernetes kubernetes-{server,node,client}=1.34
	need_conda helm kubernetes-helm=4
	need_conda prometheus prometheus # Debian's cannot discover pods
	while (($#)); do
		if [[ $1 == --from ]]; then
			old=$(build_revision "${2-}" protofs protofs-csi) || exit
			args+=("--old-tree=$old")
			shift
		else
			args+=("$1")
		fi
		shift
	done
	build release protofs protofs-csi || exit
	cd -- "$caller_dir" || exit
	PROTOFS=$root/build/release/bin/protofs exec "$dir/sandbox.sh" "$root/build/kubernetes" "${args[@]}"
}

# ./dev torture writers [OPTION...]: 50 failovers with each coordinator, on this kernel and under user-mode-linux.
torture_writers() {
	local part=(python3 -B tests/torture/part_writers.py --failovers 50 --seed "$RANDOM" "$@")
	[[ ! " $* " =~ \ (-h|--help)\  ]] || exec "${part[@]}"
	need build torture
	need_fuse
	build dev protofs whole_xstate
	export PROTOFS=$root/build/dev/bin/protofs
	"${part[@]}" || exit
	exec "${part[@]}" --guest
}

main() {
	[[ ${1-} != writers ]] || torture_writers "${@:2}"
	[[ ${1-} != kubernetes ]] || torture_kubernetes "${@:2}"
	[[ ${1-} != archive ]] || torture_archive "${@:2}"
	[[ ${1-} != boot ]] || torture_boot "${@:2}"
	[[ ! " $* " =~ \ (-h|--help)\  ]] || exec "$root/tests/torture/torture.py" --help
	need build torture
	need_fuse
	build dev
	build fuzz fuzz_targets
	export PROTOFS=$root/build/dev/bin/protofs PROTOFS_BUILD=$root/build/dev \
		FAILFS=$root/build/dev/tests/e2e/failfs S3_PROBE=$root/build/dev/tests/e2e/s3_probe
	cd -- "$caller_dir"
	exec "$root/tests/torture/torture.py" "$@"
}
