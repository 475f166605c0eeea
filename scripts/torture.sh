# shellcheck shell=bash
# ./dev torture [MINUTES] [OPTION...]: the long form of the fault-injection tests; see tests/torture/README.md.

# ./dev torture boot: the package in a virtual machine.
torture_boot() {
	need build guest
	need_fuse
	"$root/dev" package
	PROTOFS=$root/build/release/bin/protofs exec python3 -B tests/torture/boot.py "$@" build/release/packages/protofs_*.deb
}

main() {
	[[ ${1-} != boot ]] || torture_boot "${@:2}"
	need build torture
	need_fuse
	build dev
	build asan fuzz_targets
	export PROTOFS=$root/build/dev/bin/protofs PROTOFS_BUILD=$root/build/dev \
		FAILFS=$root/build/dev/tests/e2e/failfs S3_PROBE=$root/build/dev/tests/e2e/s3_probe
	cd -- "$caller_dir"
	exec "$root/tests/torture/torture.py" "$@"
}
