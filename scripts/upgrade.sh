# shellcheck shell=bash
# ./dev upgrade REVISION: a rolling upgrade of a loaded cluster from REVISION to this version, and back.
# First, the program of REVISION meets the gates of each format feature.

main() {
	local other
	need build python
	need_fuse
	other=$(build_revision "${1-}" protofs) || exit
	build dev protofs
	PROTOFS=$root/build/dev/bin/protofs PROTOFS_PREVIOUS=$other/build/dev/bin/protofs \
		/usr/bin/python3 -B -m pytest tests/e2e/cli/test_older_daemon.py \
		tests/e2e/recovery/test_format_features.py tests/e2e/cluster/test_cluster_writers.py \
		tests/e2e/atoms/test_record_directories.py tests/e2e/atoms/test_protobase2.py::test_the_previous_release_collects_nothing || exit
	PROTOFS=$root/build/dev/bin/protofs PROTOFS_OTHER=$other/build/dev/bin/protofs exec python3 -B tests/torture/upgrade.py
}
