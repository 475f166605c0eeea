# shellcheck shell=bash
# ./dev upgrade REVISION: a rolling upgrade of a loaded cluster from REVISION to this version, and back.

main() {
	local commit other
	commit=$(git rev-parse --verify --quiet "${1-}^{commit}") || die "upgrade: REVISION must name a git commit"
	other=$root/build/upgrade/$commit
	need build python
	need_fuse
	mkdir -p -- "$other"
	git archive "$commit" | tar -x -C "$other"
	say "Building $1"
	(cd -- "$other" && configure dev && cmake --build --preset dev --target protofs >&2)
	build dev protofs
	PROTOFS=$root/build/dev/bin/protofs PROTOFS_OTHER=$other/build/dev/bin/protofs exec python3 -B tests/torture/upgrade.py
}
