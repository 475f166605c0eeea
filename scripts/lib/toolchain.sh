# shellcheck shell=bash
# GCC 16 and CMake 4.4. A machine that has older ones, such as a Debian container, gets them from conda-forge.

# is_at_least MINIMUM COMMAND...: whether the first version that COMMAND prints is that new
is_at_least() {
	local found
	found=$("${@:2}" 2>/dev/null | grep -oE -m 1 '[0-9]+(\.[0-9]+)*') || return
	printf '%s\n' "$1" "${found%%$'\n'*}" | sort -C -V
}

# need_toolchain: makes cc, gcc and cmake new enough, for the rest of this run
need_toolchain() {
	local dir=$root/build/servers/toolchain machine platform name
	! { is_at_least 16 cc -dumpversion && is_at_least 4.4 cmake --version; } || return 0
	[[ -d $dir ]] || command -v micromamba >/dev/null ||
		die "protofs needs GCC 16 and CMake 4.4. Install them, or install micromamba, which ./dev then uses to fetch them"
	machine=$(uname -m)
	platform=linux-${machine/x86_64/64}
	need_conda toolchain "gcc_impl_$platform=16" cmake=4.4
	if [[ ! -x $dir/tools/gcc ]]; then
		rm -f -- "$dir"/lib/gcc/*/*/specs # it makes programs load conda-forge's libraries
		mkdir -p -- "$dir/tools"
		ln -sf ../bin/{cmake,cpack,ctest} "$dir/tools"
		ln -sf "../bin/$machine-conda-linux-gnu-gcov" "$dir/tools/gcov"
		for name in cc gcc; do
			# It builds against the machine's libraries, not against its own sysroot.
			cat >"$dir/tools/$name" <<-SCRIPT
				#!/bin/sh
				exec "\${0%/*}/../bin/$machine-conda-linux-gnu-gcc" --sysroot=/ "\$@" -B/usr/lib/$machine-linux-gnu \\
					-idirafter /usr/include/$machine-linux-gnu -Wl,-rpath-link,/usr/lib/$machine-linux-gnu
			SCRIPT
			chmod +x "$dir/tools/$name"
		done
	fi
	PATH=$dir/tools:$PATH
}
