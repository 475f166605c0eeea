# shellcheck shell=bash
# ./dev package: builds the Debian packages, and fails if lintian finds an error in them.

# complete_debug_package FILE: CPack gives it no documentation, and checksums with the paths of the build.
complete_debug_package() {
	local name top=$1.unpacked
	name=$(dpkg-deb --field "$1" Package)
	dpkg-deb --raw-extract "$1" "$top"
	mkdir -p -- "$top/usr/share/doc"
	ln -s -- "${name%-dbgsym}" "$top/usr/share/doc/$name"
	(cd -- "$top" && find usr -type f -exec md5sum {} + >DEBIAN/md5sums)
	dpkg-deb --root-owner-group -Zgzip --build "$top" "$1" >/dev/null
	rm -r -- "$top"
}

main() {
	local file
	umask 022
	need build package lintian
	build release protofs protofs_engine_shared protofs_engine_static man
	rm -rf build/release/packages
	(cd build/release && cpack) >&2
	for file in build/release/packages/*.ddeb; do
		complete_debug_package "$file"
	done
	say "Checking the packages"
	lintian --allow-root --fail-on error build/release/packages/*.{deb,ddeb} >&2 || die "lintian rejects the packages"
	say "To install: sudo apt install $root/build/release/packages/protofs_*.deb"
}
