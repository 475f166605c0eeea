# shellcheck shell=bash
# Programs that Debian lacks come from conda-forge. Neither ./dev run nor ./dev test needs any.

# need_conda NAME SPEC...: installs the packages into build/servers/NAME, unless exactly these are there
need_conda() {
	local dir=$root/build/servers/$1
	shift
	[[ ! -f $dir/specs || $(<"$dir/specs") != "$*" ]] || return 0
	command -v micromamba >/dev/null || die "install micromamba, which fetches $* from conda-forge"
	say "Installing $* into ${dir#"$root/"}"
	rm -rf -- "$dir"
	# --quiet would hide its errors too.
	micromamba create -y -p "$dir" --override-channels -c conda-forge "$@" >/dev/null || die "cannot install $*"
	echo "$*" >"$dir/specs"
}

# need_azurite: Microsoft's emulator of Azure Blob Storage, from npm. It needs a newer Node.js than Debian's.
need_azurite() {
	local dir=$root/build/servers/azurite pinned=$root/scripts/lib/azurite
	! cmp -s "$pinned/package-lock.json" "$dir/installed" || return 0
	if ! command -v micromamba >/dev/null; then
		say "Azurite needs micromamba, which is missing: its tests will be skipped"
		return
	fi
	need_conda azurite nodejs=22
	cp -- "$pinned"/package*.json "$dir"
	# Node.js ignores the system's certificates unless it is told.
	NODE_EXTRA_CA_CERTS=${NODE_EXTRA_CA_CERTS-/etc/ssl/certs/ca-certificates.crt} PATH=$dir/bin:$PATH \
		env -C "$dir" npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error >&2 ||
		die "cannot install Azurite"
	cp -- "$pinned/package-lock.json" "$dir/installed"
}
