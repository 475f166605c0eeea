# shellcheck shell=bash
# ./dev install [PREFIX]: builds for release and installs.

# link_mount_helpers PREFIX [SUDO]: mount(8) and umount(8) look for their helpers only in /sbin.
link_mount_helpers() {
	local prefix=$1 helper
	shift
	for helper in mount.protofs mount.fuse.protofs umount.fuse.protofs umount.fuse; do
		[[ ! -e /sbin/$helper ]] || continue
		if (($# == 0)) && [[ ! -w /sbin ]]; then
			say "For mount(8), umount(8) and fstab: sudo ln -s $(printf %q "$prefix")/sbin/$helper /sbin/"
			continue
		fi
		say "Linking /sbin/$helper, for mount(8), umount(8) and fstab"
		"$@" ln -sfn "$prefix/sbin/$helper" "/sbin/$helper"
	done
}

main() {
	local prefix as_root=()
	prefix=$(absolute "${1-/usr/local}")
	build release
	if ! mkdir -p -- "${DESTDIR-}$prefix" 2>/dev/null || [[ ! -w ${DESTDIR-}$prefix ]]; then
		command -v sudo >/dev/null || die "no permission to write to $prefix"
		as_root=(sudo)
	fi
	say "Installing to ${DESTDIR-}$prefix"
	"${as_root[@]}" "$(command -v cmake)" --install build/release --prefix "$prefix" --strip >&2

	[[ -z ${DESTDIR-} ]] || return 0
	link_mount_helpers "$prefix" "${as_root[@]}"
	[[ $prefix != /usr* ]] || "${as_root[@]}" ldconfig
	[[ ":$PATH:" == *":$prefix/bin:"* ]] || say "To call it: export PATH=$(printf %q "$prefix/bin"):\$PATH"
}
