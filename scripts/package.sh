# shellcheck shell=bash
# ./dev package [KIND...]: builds and checks the packages. The kind "deb" is for this machine's Debian release. The kinds
# "x86_64" and "aarch64" are an archive and an rpm each, for all distributions.

source scripts/lib/portable.sh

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

# package_deb OUTPUT_DIR
package_deb() {
	local file fatal=error
	need build package lintian
	build release protofs protofs_engine_shared protofs_engine_static man
	(cd build/release && cpack -B "$1") >&2
	rm -r -- "$1/_CPack_Packages"
	for file in "$1"/*.ddeb; do
		complete_debug_package "$file"
	done
	say "Checking the packages"
	# Each version of lintian has its own warnings. packaging/lintian/ answers those of Debian 12.
	[[ $(</etc/debian_version) != 12.* ]] || fatal=error,warning
	lintian --allow-root --fail-on "$fatal" "$1"/*.{deb,ddeb} >&2 || die "lintian rejects the packages"
	say "To install: sudo apt install $1/protofs_*.deb"
}

main() {
	local kind sums output=$root/build/release/packages
	(($# > 0)) || set -- deb x86_64 aarch64
	for kind; do
		[[ $kind =~ ^(deb|x86_64|aarch64)$ ]] || die "unknown kind of package \"$kind\": use deb, x86_64 or aarch64"
	done
	umask 022
	rm -rf -- "$output"
	mkdir -p -- "$output"
	for kind; do
		if [[ $kind == deb ]]; then
			package_deb "$output"
		else
			package_portable "$kind" "$output"
		fi
	done
	sums=$(cd -- "$output" && sha256sum -- *)
	say "In $output:"
	tee -- "$output/SHA256SUMS" <<<"$sums"
}
