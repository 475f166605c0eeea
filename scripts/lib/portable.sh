# shellcheck shell=bash
# The archive and the rpm. They are built against Debian 12's libraries, whichever Debian this machine runs.
# packaging/portable/libraries.ini says which libraries they bundle.
#
# The functions share the variables of package_portable.

source scripts/lib/debian.sh

declare -A debian_architectures=([x86_64]=amd64 [aarch64]=arm64)
libraries=(python3 -B packaging/portable/libraries.py)

# source_of PACKAGE: SOURCE=VERSION
source_of() {
	awk -v package="$1" '$1 == package { print $2 }' "$sysroot/packages"
}

# Debian's build needs GnuTLS, which a minimal server may lack, and which protofs does not use.
build_microhttpd() (
	local options=(--disable-{https,curl,doc,examples,static,dependency-tracking})
	say "Building libmicrohttpd for $machine"
	rm -rf -- "$work/microhttpd"
	dpkg-source -q --no-copy --extract "$bundle"/sources/libmicrohttpd_*.dsc "$work/microhttpd"
	cd -- "$work/microhttpd"
	{
		./configure --host "$triplet" --build "$(gcc -dumpmachine)" "${options[@]}" CC="$triplet-gcc ${flags[*]}" \
			CFLAGS='-O2 -fstack-protector-strong -D_FORTIFY_SOURCE=3' LDFLAGS=-Wl,-z,relro,-z,now &&
			make -j "$(nproc)" -C src/microhttpd {ACLOCAL,AUTOCONF,AUTOHEADER,AUTOMAKE}=: libmicrohttpd.la
	} &>build.log || die "cannot build libmicrohttpd; see $PWD/build.log"
	"$triplet-strip" -o "$bundle/lib/libmicrohttpd.so.12" src/microhttpd/.libs/libmicrohttpd.so.12
	printf '\nlibmicrohttpd was rebuilt from that source, with\n./configure %s\n' "${options[*]}" >>"$bundle/licenses/README"
)

# Collects the bundled libraries, their licences, and the source of those under the LGPL.
make_bundle() {
	local stamp bundled soname package name sources=()
	bundled=$("${libraries[@]}" bundled)
	stamp=$({ echo "$bundled" && declare -f make_bundle build_microhttpd; } | cat - "$sysroot/packages" packaging/portable/NOTICE | sha256sum)
	[[ $(cat -- "$bundle/stamp" 2>/dev/null) != "$stamp" ]] || return 0
	rm -rf -- "$bundle"
	mkdir -p -- "$bundle"/{lib,licenses,sources}
	cp packaging/portable/NOTICE "$bundle/licenses/README"
	while read -r soname package; do
		cp -L -- "$sysroot/usr/lib/$triplet/$soname" "$bundle/lib"
		cp -L -- "$sysroot/usr/share/doc/$package/copyright" "$bundle/licenses/${soname%%.*}.copyright"
		printf '  %-22s %s\n' "$soname" "$(source_of "$package")" >>"$bundle/licenses/README"
		if grep -q LGPL "$sysroot/usr/share/doc/$package/copyright"; then
			sources+=("$(source_of "$package")")
		fi
	done <<<"$bundled"
	{ echo LGPL-2.1 && grep -ohP 'common-licenses/\K[\w.-]*\w' "$bundle"/licenses/*.copyright; } | while read -r name; do
		cp -L "/usr/share/common-licenses/$name" "$bundle/licenses"
	done
	(cd -- "$bundle/sources" && debian_apt bookworm "$architecture" --download-only --only-source source "${sources[@]}")
	build_microhttpd
	echo "$stamp" >"$bundle/stamp"
}

# Only Debian and Ubuntu give libcurl's symbols a version. A program that is linked against this stub asks for none.
make_curl_stub() {
	"$triplet-nm" -D --defined-only "$sysroot/usr/lib/$triplet/libcurl.so" | sed -n 's/.* T \(curl_\w*\).*/void \1(void) {}/p' |
		"$triplet-gcc" -shared -nostdlib -fPIC -Wl,-soname,libcurl.so.4 -xc - -o "$work/libcurl.so"
}

# The program keeps its symbol table, so that a backtrace names functions without a debug package.
build_portable() {
	say "Building for $machine"
	cmake --preset release -B "$work/build" --log-level=WARNING -Wno-unused-cli -DPROTOFS_CSI=OFF --toolchain "$root/cmake/ProtofsToolchain.cmake" \
		-DPROTOFS_MACHINE="$machine" -DCMAKE_SYSROOT="$sysroot" -DPROTOFS_BUNDLE="$bundle" -DCURL_LIBRARY="$work/libcurl.so" \
		-DCMAKE_C_FLAGS="${flags[*]}" -DCMAKE_C_FLAGS_RELWITHDEBINFO='-O2 -DNDEBUG' -DBUILD_TESTING=OFF >/dev/null
	GLIBC_TUNABLES=$huge_pages cmake --build "$work/build" --target protofs man >&2
}

# make_archive NAME FILE: of the directories, it lists only our own. Unpacking it into /usr/local thus changes no mode or
# owner there, and replaces no symbolic link. CPack cannot do that.
make_archive() (
	cd -- "$work/stage"
	find "$1" ! -type d -o -path '*/protofs*' | LC_ALL=C sort |
		tar -czf "$2" --owner=root:0 --group=root:0 --mode=u+w,go=rX --no-recursion --files-from -
)

# package_portable MACHINE OUTPUT_DIR
package_portable() {
	local machine=$1 output=$2 triplet=$1-linux-gnu architecture=${debian_architectures[$1]} work=$root/build/portable/$1
	local sysroot=$work/sysroot bundle=$work/bundle headers name
	# Debian's compilers would prefer their own glibc to the sysroot's.
	local flags=("--sysroot=$sysroot" "-B$sysroot/usr/lib/$triplet" "-isystem$sysroot/usr/include"{"/$triplet",})

	[[ $root != *[[:space:]]* ]] || die "libmicrohttpd cannot be built in a path with spaces: move the checkout, or use ./dev package deb"
	need build rpm
	[[ $machine == "$(uname -m)" ]] || need clang
	command -v "$triplet-gcc" >/dev/null || apt_install install "gcc-${triplet/_/-}"
	mapfile -t headers < <(expand build | grep '^lib.*-dev$' | sort -u)
	debian_unpack "$sysroot" bookworm "$architecture" libc6-dev libgcc-12-dev "${headers[@]}"
	make_bundle
	make_curl_stub
	build_portable

	name=protofs-$(sed -n 's/^CMAKE_PROJECT_VERSION:.*=//p' "$work/build/CMakeCache.txt")-linux-$machine
	rm -rf -- "$work/stage" "$work/build/packages"
	cmake --install "$work/build" --component protofs --prefix "$work/stage/$name" >/dev/null
	"${libraries[@]}" check "$work/stage/$name" || die "the build for $machine would not run on every supported system"
	make_archive "$name" "$output/$name.tar.gz"
	tar -cf "$output/${name/protofs/library-sources}.tar" --owner=root:0 --group=root:0 -C "$bundle" licenses sources
	(cd -- "$work/build" && cpack) >&2
	mv -- "$work"/build/packages/*.rpm "$output"
}
