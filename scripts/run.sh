# shellcheck shell=bash
# ./dev run [STORE [MOUNTPOINT]]: builds, creates and mounts a demo store, and prints commands to try.

# what_to_try PROGRAM STORE MOUNTPOINT: every indented line must work in a shell exactly as printed
what_to_try() {
	local p s m c url clone=$2.clone record=hello.json number=1
	while [[ -e $clone ]]; do
		clone=$2.clone$((++number))
	done
	while [[ -L $3/atoms/in/$record ]]; do # atoms are immutable, and their names last
		record=hello$((number++)).json
	done
	p=$(typed "$1")
	s=$(typed "$2")
	m=$(typed "$3")
	c=$(typed "$clone")
	printf -v url %q "file://$2.cloud"
	cat <<-TEXT

		The store is mounted at $3. Copy what you want to try into a shell.

		Keep files there, as in any directory:
		  echo hi > $m/hello.txt
		  cat $m/hello.txt

		An atom is an immutable value. Write one, then read its address and its contents:
		  echo '{"hello": "world"}' > $m/atoms/in/$record
		  readlink $m/atoms/in/$record
		  cat $m/atoms/in/$record

		Store an atom that is durable when the command returns, and publish it as the root:
		  $p root $m set "\$(echo '{"answer": 42}' | $p put $m --format json -)"
		  $p root $m log

		Inspect the write-ahead log, recent errors, the upload lag and the overall status:
		  ls -l $m/.protofs/wal/
		  cat $m/.protofs/.ctl/errors
		  cat $m/.protofs/.ctl/upload
		  $p status $m

		List the uploaded objects. A directory stands in for S3 here:
		  find $s.cloud -type f

		Unmount once everything is uploaded. The data stays in $s:
		  $p umount --flush $m

		Clone the store from the uploaded objects, as you would on another machine:
		  $p clone $url $c
		  $p mount $c $m
		  ls -l $m/atoms/in
		  $p root $m log
		  $p umount $m

		./dev run mounts the store again.
	TEXT
}

# A mount hides the contents of its mountpoint. The default is therefore next to the store and not ~/protofs, where
# `git clone` puts this checkout.
main() {
	local store mountpoint there program=$root/build/dev/bin/protofs
	store=$(absolute "${1-${XDG_DATA_HOME:-$HOME/.local/share}/protofs/demo}")
	mountpoint=$(absolute "${2-$store.mnt}")
	need_fuse
	there=$(mounted_at "$store")
	if [[ -z $there && -n $(ls -A -- "$mountpoint" 2>/dev/null) ]]; then
		die "$mountpoint is not empty, and a mount would hide what it holds." \
			"Name an empty directory: ./dev run STORE MOUNTPOINT"
	fi
	say "This takes about a minute on two idle processors, and longer if packages are missing"
	build dev protofs

	if [[ -n $there ]]; then
		say "The store is mounted already"
		mountpoint=$there
	else
		if [[ ! -e $store || -z $(ls -A -- "$store") ]]; then
			say "Creating a store in $store that uploads to $store.cloud"
			mkdir -p -- "$(dirname -- "$store")"
			"$program" create "$store" --cloud "file://$store.cloud" --upload-interval 1s >/dev/null
		fi
		say "Mounting it at $mountpoint"
		# mkdir fails on the stale mount of a killed daemon, which the next line clears.
		mkdir -p -- "$mountpoint" 2>/dev/null || true
		"$program" mount "$store" "$mountpoint"
	fi
	what_to_try "$program" "$store" "$mountpoint"
}
