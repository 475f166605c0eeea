# shellcheck shell=bash
# The Debian packages that ./dev uses, in groups, and how it obtains them without changing the machine's services.
#
# Tools and libraries are installed. Servers are only unpacked, into build/servers/GROUP, because installing them would
# create accounts, data directories and boot-time services. tests/e2e/lib/unpacked.py finds them there.

# @NAME includes another group.
declare -A installed_groups=(
	[build]="build-essential ninja-build pkg-config libfuse3-dev fuse3 liburing-dev libxxhash-dev libzstd-dev check
		libcurl4-openssl-dev libssl-dev libexpat1-dev libinih-dev libyajl-dev libmicrohttpd-dev libmount-dev libarchive-dev scdoc
		libnghttp2-dev libprotobuf-c-dev protobuf-c-compiler python3 ca-certificates"
	[python]="python3-msgpack"
	[short]="@python jq rsync attr xxhash xz-utils procps util-linux mount git netbase sqlite3 openssl python3-pytest
		python3-cryptography python3-zstandard python3-grpcio python3-protobuf"
	[test]="@short python3-lmdb strace zip unzip faketime python3-botocore restic borgbackup rclone unison vim tinyproxy-bin @fuse-examples"
	[loop]="e2fsprogs mount"
	[disks]="@loop xfsprogs btrfs-progs exfatprogs exfat-fuse"
	[network]="iproute2 nftables"
	[containers]="@network @ceph @etcd @postgres curl docker-compose python3-yaml"
	[torture]="@test @disks @network @fuzz @ceph @etcd @postgres user-mode-linux dmsetup fio stress-ng gnuplot-nox"
	[full]="@torture @containers @swift @azurite @haproxy @nfs @samba @systemd @promtool zsh fish chromium abigail-tools"
	[clang]="clang-22"
	[fuzz]="@clang libclang-rt-22-dev lld-22 llvm-22"
	[lint]="clang-format clang-tidy-22 git shellcheck flake8 mypy jq python3-yaml python3-cryptography python3-zstandard"
	[bench]="@postgres @fuse-examples git rsync fio"
	[rclone]="rclone"
	[package]="file dpkg-dev"
	[rpm]="@package rpm debian-archive-keyring" # only for ./dev package, so not in "all"
	[lintian]="lintian" # only for ./dev package, so not in "all"
	[guest]="@package mmdebstrap qemu-system-x86 e2fsprogs iproute2" # only for ./dev torture boot and archive, so not in "all"
	[pjdfstest]="@build @loop autoconf automake perl openssl iproute2" # this and the next: only for ./dev conformance
	[xfstests]="@pjdfstest libtool-bin xfsprogs xfslibs-dev libacl1-dev libattr1-dev libaio-dev uuid-dev acl attr bc gawk
		libcap2-bin psmisc"
	[kubernetes]="@python @network @ceph @etcd @postgres @haproxy @containerd netbase python3-psycopg2 python3-yaml" # not in "all"
	[containerd]=""
	[ceph]="openssl"
	[swift]=""
	[azurite]=""
	[haproxy]=""
	[samba]=""
	[nfs]="@network @loop @haproxy user-mode-linux kmod curl netbase"
	[systemd]=""
	[postgres]="tzdata"
	[etcd]=""
	[fuse-examples]="@build"
	[promtool]=""
	[all]="@full @lint @bench @package"
)

# server_packages GROUP: the packages to unpack for GROUP
server_packages() {
	case $1 in
	haproxy) echo haproxy ;;
	samba) echo samba samba-libs samba-common-bin samba-vfs-modules smbclient ;;
	nfs) echo nfs-ganesha nfs-ganesha-vfs nfs-common keepalived ;;
	ceph) echo radosgw ceph-mon ceph-osd ceph-base ceph-common ;;
	swift) echo python3-swift swift swift-proxy swift-account swift-container swift-object memcached ;;
	systemd) echo systemd libsystemd-shared libsystemd0 ;; # installing these libraries could upgrade the init system
	containerd) echo containerd runc containernetworking-plugins dnsmasq-base ;;
	fuse-examples) echo libfuse3-dev ;;
	etcd) echo etcd-server ;;
	promtool) apt-cache pkgnames promtool | grep -x promtool || echo prometheus ;; # Debian 12 ships it with the server
	postgres) apt-cache depends postgresql postgresql-client | grep -oE 'postgresql(-client)?-[0-9]+$' | sort -u ;;
	esac
}

# expand GROUP...: the packages of the groups, and @NAME for every group visited, one per line
expand() {
	local group item
	for group; do
		echo "@$group"
		for item in ${installed_groups[$group]}; do
			if [[ $item == @* ]]; then
				expand "${item#@}"
			else
				echo "$item"
			fi
		done
	done
}

# missing PACKAGE...: those that are not installed, one per line
missing() {
	local installed
	installed=$(dpkg-query -W -f='${db:Status-Status} ${Package}\n' "$@" 2>/dev/null || true)
	comm -23 <(printf '%s\n' "$@" | sort -u) <(sed -n 's/^installed //p' <<<"$installed" | sort -u)
}

apt_as_root() {
	local sudo=()
	if ((EUID != 0)); then
		command -v sudo >/dev/null || die "sudo is missing. Install the packages as root; ./dev deps GROUP does that"
		sudo=(sudo)
	fi
	"${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -q -o Acquire::Retries=3 -o DPkg::Lock::Timeout=300 "$@" >&2
}

apt_updated=no

# An unreachable third-party source must not stop the run: the next step fails if the lists are too old.
apt_update() {
	[[ $apt_updated == yes ]] || apt_as_root update || say "apt-get update failed; using the existing package lists"
	apt_updated=yes
}

# apt_install (install PACKAGE... | satisfy DEPENDENCIES): some tools, such as e2fsprogs, ship a service or a timer. For
# this one call, dpkg finds stubs in place of the helpers that would enable and start them.
apt_install() {
	local action=$1 stubs helper result=0
	apt_update
	stubs=$(mktemp -d) || exit
	for helper in deb-systemd-helper deb-systemd-invoke invoke-rc.d update-rc.d; do
		ln -s /bin/true "$stubs/$helper"
	done
	[[ -z ${CI-} ]] || set -- -o DPkg::Options::=--force-unsafe-io "$@" # a disposable machine needs no fsync
	apt_as_root -y --no-install-recommends --no-remove -o "DPkg::Path=$stubs:/usr/sbin:/usr/bin:/sbin:/bin" "$@" || result=$?
	rm -r -- "$stubs"
	((result == 0)) || die "apt-get $action failed"
}

# unpack GROUP: extracts the group's servers, and installs the libraries that they depend on. The file "depends" lists
# those libraries. If a system upgrade has replaced one of them, the servers are extracted again.
unpack() {
	local dir=build/servers/$1 packages deb
	if [[ -s $dir/depends ]] && dpkg-checkbuilddeps -I -d "$(<"$dir/depends")" /dev/null 2>/dev/null; then
		return
	fi
	apt_update
	read -ra packages < <(server_packages "$1" | xargs)
	say "Unpacking ${packages[*]} into $dir"
	rm -rf -- "$dir"
	mkdir -p -- "$dir"
	(cd -- "$dir" && apt-get -q -o Acquire::Retries=3 download "${packages[@]}" >&2) || die "apt-get download failed"
	for deb in "$dir"/*.deb; do
		dpkg-deb --extract "$deb" "$dir" || die "cannot extract $deb"
	done
	for deb in "$dir"/*.deb; do
		dpkg-deb --field "$deb" Depends
	done | sed 's/, /\n/g' | grep -E '^(lib|zlib|python3-)' | grep -v '^libjs-' |
		grep -vEf <(printf '^%s( |$)\n' "${packages[@]}") | sort -u | paste -sd , >"$dir/depends"
	rm -- "$dir"/*.deb
	apt_install satisfy "$(<"$dir/depends")"
}

# need_azurite: Microsoft's emulator of Azure Blob Storage, from npm
need_azurite() {
	local dir=$root/build/servers/azurite pinned=$root/scripts/lib/azurite PATH=$PATH
	[[ ! -x $dir/node ]] || ! cmp -s "$pinned/package-lock.json" "$dir/installed" || return 0
	if ! is_at_least 26 node --version; then
		if ! command -v micromamba >/dev/null; then
			say "Azurite needs Node.js 26, or micromamba to fetch it: its tests will be skipped"
			return
		fi
		need_conda node nodejs=26
		PATH=$root/build/servers/node/bin:$PATH
	fi
	mkdir -p -- "$dir"
	cp -- "$pinned"/package*.json "$dir"
	ln -sf -- "$(command -v node)" "$dir/node"
	# Node.js ignores the system's certificates unless it is told.
	NODE_EXTRA_CA_CERTS=${NODE_EXTRA_CA_CERTS-/etc/ssl/certs/ca-certificates.crt} \
		env -C "$dir" npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel=error >&2 ||
		die "cannot install Azurite"
	cp -- "$pinned/package-lock.json" "$dir/installed"
}

# need GROUP...: obtains whatever is missing of these groups
need() {
	local group packages
	for group; do
		[[ -v installed_groups[$group] ]] || die "unknown package group \"$group\": use ${!installed_groups[*]}"
	done
	mapfile -t packages < <(expand "$@" | grep -v @ | sort -u)
	if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
		say "This is not Debian. Install the equivalents of: ${packages[*]}"
		return
	fi
	mapfile -t packages < <(missing "${packages[@]}")
	if ((${#packages[@]} > 0)); then
		say "Installing ${packages[*]}"
		apt_install install "${packages[@]}"
	fi
	for group in $(expand "$@" | sed -nE 's/^@(ceph|containerd|etcd|swift|postgres|haproxy|nfs|samba|systemd|promtool)$/\1/p' | sort -u); do
		unpack "$group"
	done
	[[ $(expand "$@") != *@build* ]] || need_toolchain
	[[ $(expand "$@") != *@azurite* ]] || need_azurite
	# Slim images install packages without /usr/share/doc.
	if [[ $(expand "$@") == *@fuse-examples* && ! -e /usr/share/doc/libfuse3-dev/examples/passthrough_ll.c ]]; then
		unpack fuse-examples
	fi
}
