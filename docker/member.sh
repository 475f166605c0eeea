#!/bin/sh
# A member of the cluster in compose.yaml: makes its store at the first start, and mounts it.
#
#   member.sh HOST:PORT first NAME...    founds the cluster, and invites each NAME
#   member.sh HOST:PORT NAME             joins as NAME
#
# WORDS is a directory that all members share: the first one leaves a join token there for each other member.
set -eu

store=${STORE:-/var/lib/protofs/store}
mountpoint=${MOUNTPOINT:-/srv/data}
tokens=${WORDS:-/run/words}
address=$1
name=$2
shift 2

# invite NAME: as soon as the store is mounted
invite() {
	[ ! -e "$tokens/$1" ] || return 0
	until protofs cluster invite -q --for 1d "$mountpoint" >"$tokens/$1.new" 2>/dev/null; do
		sleep 1
	done
	mv "$tokens/$1.new" "$tokens/$1"
}

mkdir -p "$mountpoint"
if [ "$name" = first ]; then
	[ -d "$store/cluster" ] || protofs cluster create "$store" --listen "$address"
	for other in "$@"; do
		invite "$other" &
	done
elif [ ! -d "$store/cluster" ]; then
	until [ -s "$tokens/$name" ]; do
		sleep 1
	done
	protofs cluster join "$store" - --listen "$address" <"$tokens/$name"
fi
exec protofs mount "$store" "$mountpoint" -f -o allow_other -o "http=${HTTP:-*:9100},http_public"
