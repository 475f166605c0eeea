# shellcheck shell=bash
# ./dev bench [ARGUMENT...]: builds for release and runs the benchmarks; see bench/README.md.

main() {
	need build bench
	link_mtab
	[[ ! " $* " =~ \ (cloud[-a-z]*|files|bucket|distant)\  ]] || need ceph
	[[ ! " $* " =~ \ (--ext4|--gp3|gp3[-a-z]*|iops|user)\  ]] || need loop
	[[ " $* " != *" nfs "* ]] || need nfs python
	[[ " $* " != *" cold"* ]] || need rclone python
	[[ " $* " != *" scale"* ]] || need python
	build release
	export PROTOFS=$root/build/release/bin/protofs PROTOFS_BENCH_DIR=$root/build/release
	cd -- "$caller_dir"
	if [[ ${1-} == protobase ]]; then
		need python
		exec "$root/bench/protobase.py" "${@:2}"
	fi
	exec "$root/bench/run.py" "$@"
}
