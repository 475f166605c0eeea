# shellcheck shell=bash
# ./dev package: builds the Debian packages.

main() {
	need build package
	build release
	rm -rf build/release/packages
	(cd build/release && cpack) >&2
	say "To install: sudo apt install $root/build/release/packages/protofs_*.deb"
}
