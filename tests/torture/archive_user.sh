#!/bin/bash
# What an ordinary user does with the archive. archive.py runs this in a directory that holds protofs.tar.gz, with the
# AWS_ variables set. It needs no tools beyond coreutils, cmp, grep and tar.
#
# usage: archive_user.sh URL [EMULATOR...]
set -Eeuo pipefail
trap 'echo "line $LINENO, called from ${BASH_LINENO[0]}, failed: $BASH_COMMAND" >&2' ERR
url=$1
emulator=("${@:2}")
top="$PWD/any where"

protofs() {
	"${emulator[@]}" "$top/bin/protofs" "$@"
}

wait_for() {
	local deadline=$((SECONDS + 120))
	until "$@" 2>/dev/null; do
		((SECONDS < deadline))
		sleep 0.2 # sleeps: between two polls
	done
}

has_new_daemon() {
	[[ $(head -1 store/lock) != "$1" ]] && touch mnt/restarted
}

((EUID != 0))
mkdir "$top" mnt mnt2
tar -xf protofs.tar.gz -C "$top" --strip-components=1
# The dynamic linker only warns about some mismatches.
protofs version 2>warnings || cat warnings >&2
[[ ! -s warnings ]]

{ head -c 3M /dev/urandom && seq 300000; } >data
protofs mount "$url" mnt --store store --quiet -o restart --http 127.0.0.1:9400
cp data mnt/file
mkdir mnt/.protofs/snap/before
echo changed >mnt/file
echo '{"balance": 12345678901234567890.10}' >mnt/atoms/in/ada.json
protofs root set mnt "$(readlink mnt/atoms/in/ada.json)" >/dev/null
sync mnt/file
{ printf 'GET /metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' >&0 && cat; } <>/dev/tcp/127.0.0.1/9400 >metrics
grep -q ^protofs_ metrics

# The watcher executes the program again, which the kernel cannot do for another architecture.
if ((${#emulator[@]} == 0)); then
	daemon=$(head -1 store/lock)
	kill -KILL "$daemon"
	wait_for has_new_daemon "$daemon"
fi
protofs umount mnt --flush

rm -rf store
protofs mount "$url" mnt --store store --take-over --quiet
cmp data mnt/.protofs/snap/before/file
[[ $(<mnt/file) == changed && $(<mnt/.protofs/roots/current.d/balance) == 12345678901234567890.10 ]]
protofs umount mnt --flush
protofs fsck store --cloud >&2

if compgen -G '/usr/lib/*/libarchive.so.13' >/dev/null; then
	protofs export store --snapshot before --tar - | tar -xO --wildcards '*file' | cmp data
else
	[[ $(protofs export store --tar files.tar 2>&1 || true) == *'install libarchive'* ]]
fi

{
	protofs cluster create first --listen 127.0.0.1:7421
	protofs mount first mnt
	protofs cluster join second "$(protofs cluster invite mnt)" --listen 127.0.0.1:7422
	protofs mount second mnt2
	protofs cluster wait mnt2
	wait_for cp data mnt/file
	wait_for cmp -s data mnt2/file
	protofs umount mnt2
	protofs umount mnt
} >&2
