# shellcheck shell=bash
# Unpacks the packages of any Debian release and architecture into a directory, from the mirrors that this machine uses.
# This needs no root, runs no maintainer script, and leaves the machine's dpkg alone.

debian_cache=$root/build/debian
declare -A debian_updated=()

# debian_mirror LABEL
debian_mirror() {
	# shellcheck disable=SC2016
	apt-get indextargets --format '$(REPO_URI)' "Label: $1" | sed -n 1p
}

# debian_sources SUITE: only Debian 12 supplies what we ship, so only it needs source packages and security updates.
debian_sources() {
	local key='[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]' mirror security
	[[ -n $(debian_mirror Debian) ]] || apt_update
	mirror=$(debian_mirror Debian)
	security=$(debian_mirror Debian-Security)
	[[ -n $mirror && -n $security ]] || die "apt lacks Debian's mirror or its security updates: add both to apt's sources"
	echo "deb $key $mirror $1 main"
	[[ $1 != bookworm ]] || printf '%s main\n' "deb-src $key $mirror $1" {deb,deb-src}" $key $security $1-security"
}

# debian_apt SUITE ARCHITECTURE ARGUMENT...: apt-get for an empty system
debian_apt() {
	local state=$debian_cache/$1
	local apt=(apt-get -qq -c "$state/apt.conf" -o "APT::Architecture=$2" -o "APT::Architectures=$2")
	if [[ ! -v debian_updated[$1-$2] ]]; then
		mkdir -p -- "$state"/{lists,archives}/partial "$state/empty"
		debian_sources "$1" >"$state/sources.list"
		cat >"$state/apt.conf" <<-CONF
			#clear APT::Update;
			#clear APT::Default-Release;
			Dir::Etc { sourcelist "$state/sources.list"; sourceparts "$state/empty"; preferencesparts "$state/empty"; };
			Dir::State "$state";
			Dir::State::status "/dev/null";
			Dir::Cache "$state";
			Acquire { Languages "none"; Retries "3"; };
			APT { Install-Recommends "false"; Get::List-Cleanup "false"; Sandbox::User "$(id -un)"; };
			Debug::NoLocking "true";
		CONF
		"${apt[@]}" --error-on=any update >&2
		debian_updated[$1-$2]=yes
	fi
	"${apt[@]}" "${@:3}" >&2
}

# debian_unpack DIR SUITE ARCHITECTURE PACKAGE...: with their dependencies, unless DIR has them already.
# DIR/packages gets a line "PACKAGE SOURCE=VERSION" for each.
debian_unpack() {
	local dir=$1 name deb link
	shift
	[[ $(cat -- "$dir/unpacked" 2>/dev/null) != "$*" ]] || return 0
	say "Unpacking Debian $1 for $2 into $dir"
	rm -rf --one-file-system -- "$dir"
	mkdir -p -- "$dir/debs/partial"
	for name in bin sbin lib lib64; do
		mkdir -p -- "$dir/usr/$name"
		ln -s "usr/$name" "$dir/$name"
	done
	debian_apt "$1" "$2" -o "Dir::Cache::archives=$dir/debs" --download-only install "${@:3}"
	for deb in "$dir"/debs/*.deb; do
		dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C "$dir"
		# shellcheck disable=SC2016
		dpkg-deb --show --showformat '${Package} ${source:Package}=${source:Version}\n' "$deb"
	done >"$dir/packages"
	rm -r -- "$dir/debs"
	# An absolute link would lead the linker to this machine's library.
	find "$dir"/usr/lib{,64} -name '*.so*' -lname '/*' | while IFS= read -r link; do
		ln -sfnr -- "$dir$(readlink -- "$link")" "$link"
	done
	echo "$*" >"$dir/unpacked"
}
