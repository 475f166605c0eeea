# shellcheck shell=bash
# Helpers for all subcommands of ./dev: messages, paths, builds and the check for FUSE.

say() {
	printf '==> %s\n' "$*" >&2
}

die() {
	printf 'dev: %s\n' "$*" >&2
	exit 1
}

# absolute PATH: PATH resolved against the caller's working directory
absolute() {
	(cd -- "$caller_dir" && realpath -ms -- "$1")
}

# typed PATH: PATH quoted for a shell, with ~ for the home directory
typed() {
	if [[ $1 == "$HOME"/* ]]; then
		printf '%s/%q' \~ "${1#"$HOME"/}"
	else
		printf %q "$1"
	fi
}

# timed WHAT COMMAND...: runs COMMAND and reports its duration
timed() {
	local what=$1 start=$SECONDS result=0
	shift
	say "$what"
	"$@" || result=$?
	say "$what: $((SECONDS - start)) s"
	return "$result"
}

# For GLIBC_TUNABLES. Compilers and analyzers run several percent faster with huge pages.
huge_pages=glibc.malloc.hugetlb=1

configure() {
	cmake --preset "$1" --log-level=WARNING >/dev/null
}

# build PRESET [TARGET...]
build() {
	local preset=$1
	shift
	case $preset in
	asan | tsan) need build fuzz ;;
	dev | release) need build ;;
	*) die "unknown preset \"$preset\": use dev, asan, tsan or release" ;;
	esac
	say "Building $preset"
	configure "$preset" && GLIBC_TUNABLES=$huge_pages cmake --build --preset "$preset" --target "${@:-all}" >&2
}

mtab=/etc/mtab

# fusermount3 and Ganesha read this link. An init system creates it at boot, so a minimal root lacks it.
link_mtab() {
	local sudo=()
	[[ ! -e $mtab && ! -L $mtab ]] || return 0
	((EUID == 0)) || sudo=(sudo)
	say "Linking $mtab to /proc/self/mounts"
	"${sudo[@]}" ln -s /proc/self/mounts "$mtab" || true # fuse_obstacle gives the remedy
}

# Prints why this user cannot mount and unmount a FUSE filesystem, or nothing if both are possible.
fuse_obstacle() {
	local helper
	if [[ ! -c /dev/fuse ]] || ! (: <>/dev/fuse) 2>/dev/null; then
		echo "/dev/fuse is missing or inaccessible. On a machine of your own: modprobe fuse." \
			"In a container: start it with --device /dev/fuse --cap-add SYS_ADMIN."
	elif ((EUID != 0)) && helper=$(command -v fusermount3) && [[ ! -u $helper ]]; then
		echo "$helper lacks the setuid bit, so only root can mount. To restore it: sudo chmod u+s $helper"
	elif [[ ! -e $mtab ]]; then
		echo "$mtab is missing, so only root can unmount. To create it: sudo ln -sf /proc/self/mounts $mtab"
	fi
}

need_fuse() {
	local obstacle
	link_mtab
	obstacle=$(fuse_obstacle)
	[[ -z $obstacle ]] || die "$obstacle"
}

# mounted_at STORE: the store's mountpoint; nothing if it is unmounted or its daemon has died
mounted_at() {
	local target
	while IFS= read -r target; do
		if ls -- "$target" >/dev/null 2>&1; then
			printf '%s\n' "$target"
			return
		fi
	done < <(findmnt -lno TARGET -t fuse.protofs -S "$1")
}
