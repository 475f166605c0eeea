# shellcheck shell=bash
# ./dev package: builds the Debian packages, and fails if lintian finds an error in them.

main() {
	need build package lintian
	build release protofs protofs_engine_shared protofs_engine_static man
	rm -rf build/release/packages
	(cd build/release && umask 022 && cpack) >&2
	say "Checking the packages"
	lintian --allow-root --fail-on error build/release/packages/*.{deb,ddeb} >&2 || die "lintian rejects the packages"
	say "To install: sudo apt install $root/build/release/packages/protofs_*.deb"
}
