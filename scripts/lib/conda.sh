# shellcheck shell=bash
# Programs that Debian lacks come from conda-forge. With a current toolchain, neither ./dev run nor ./dev test needs any.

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
