# shellcheck shell=bash
# ./dev upgrade REVISION: a rolling upgrade of a loaded cluster from REVISION to this version.
# First, the program of REVISION must refuse what this version has stored.

main() {
	local other
	need build python
	need_fuse
	other=$(build_revision "${1-}" protofs) || exit
	build dev protofs
	PROTOFS=$root/build/dev/bin/protofs PROTOFS_PREVIOUS=$other/build/dev/bin/protofs \
		/usr/bin/python3 -B -m pytest tests/e2e/cli/test_older_daemon.py \
		tests/e2e/recovery/test_format.py tests/e2e/cluster/test_cluster_writers.py \
		tests/e2e/cluster/test_cluster_operate.py tests/e2e/atoms/test_record_directories.py || exit
	PROTOFS=$root/build/dev/bin/protofs PROTOFS_OTHER=$other/build/dev/bin/protofs exec python3 -B tests/torture/upgrade.py
}
