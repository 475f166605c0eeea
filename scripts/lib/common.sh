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

declare -A configured

# configure PRESET: once for each run of ./dev
configure() {
	case $1 in
	asan | fuzz | tsan) need build fuzz ;;
	dev | debug | release) need build ;;
	*) die "unknown preset \"$1\": use dev, debug, release, asan, tsan or fuzz" ;;
	esac
	[[ -v configured[$1] ]] || cmake --preset "$1" --log-level=WARNING >/dev/null || return
	configured[$1]=yes
}

# build PRESET [TARGET...]
build() {
	local preset=$1
	shift
	configure "$preset" || return
	say "Building $preset"
	GLIBC_TUNABLES=$huge_pages cmake --build --preset "$preset" --target "${@:-all}" >&2
}

# build_revision REVISION TARGET...: builds another version with its preset dev, and prints its source directory
build_revision() {
	local commit dir
	commit=$(checkout_git rev-parse --verify "$1^{commit}") || die "REVISION must name a git commit"
	dir=$root/build/upgrade/$commit
	mkdir -p -- "$dir"
	checkout_git archive "$commit" | tar -x -C "$dir" || return
	say "Building $1"
	(cd -- "$dir" && cmake --preset dev --log-level=WARNING -DPROTOFS_WERROR=OFF >/dev/null &&
		cmake --build --preset dev --target "${@:2}" >&2) || return
	echo "$dir"
}

# checkout_git ARGUMENT...: also works as root in a user's checkout
checkout_git() {
	git -c safe.directory="$root" "$@" 2>/dev/null
}

# All random choices and samples follow SEED. It follows the commit, so that a run can be repeated, and that the next
# commit tries something else.
choose_seed() {
	local commit
	if [[ -z ${SEED-} ]]; then
		commit=$(checkout_git rev-parse HEAD) && SEED=$((16#${commit:0:7})) || SEED=$((SRANDOM >> 4))
	fi
	[[ $SEED =~ ^(0|[1-9][0-9]{0,9})$ ]] || die "SEED must be a number of at most ten digits, not \"$SEED\""
	export SEED
}

# sample N: every Nth line of standard input. SEED chooses the first.
sample() {
	awk -v n="$1" -v first=$((SEED % $1)) '(NR - 1) % n == first'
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
