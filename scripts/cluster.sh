# shellcheck shell=bash
# ./dev cluster [--s3 | --any | --end] [DIR]: runs a demo cluster of three members on this machine.

cluster_members=(1 2 3)

# A member keeps its port. So that lies below the ephemeral ones, which the kernel may give to any connection meanwhile.
free_port() {
	local port
	for port in $(shuf -i 20000-32767 -n 100); do
		if python3 -c 'import socket, sys; socket.socket().bind(("127.0.0.1", int(sys.argv[1])))' "$port" 2>/dev/null; then
			echo "$port"
			return
		fi
	done
	die "found no free port between 20000 and 32767"
}

# s3_runs DIR: whether the S3 server of this cluster runs. After a restart of the machine, its pid may be another program's.
s3_runs() {
	[[ -s $1/s3/pid && /proc/$(<"$1/s3/pid")/cwd -ef $1/s3 ]]
}

# s3_value DIR NAME: a variable of the client environment that the server printed
s3_value() {
	sed -n "s/^export $2=//p" "$1/s3/log"
}

# start_s3 DIR: Ceph's gateway, with an empty bucket in memory
start_s3() {
	need ceph
	say "Starting an S3 server"
	: >"$1/s3/log"
	(cd -- "$1/s3" && exec setsid python3 -B "$root/tests/e2e/lib/s3_servers.py" rgw demo </dev/null >>log 2>&1) &
	echo "$!" >"$1/s3/pid"
	local deadline=$((SECONDS + 600))
	until [[ -n $(s3_value "$1" AWS_ENDPOINT_URL) ]]; do
		kill -0 "$!" 2>/dev/null || die "the S3 server has exited: see $1/s3/log"
		((SECONDS < deadline)) || die "the S3 server has not started in ten minutes: see $1/s3/log. ./dev cluster --end $1 ends it"
		sleep 0.2
	done
	(umask 077 && printf '[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n' \
		"$(s3_value "$1" AWS_ACCESS_KEY_ID)" "$(s3_value "$1" AWS_SECRET_ACCESS_KEY)" >"$1/s3/credentials")
}

# upload_again MOUNTPOINT: a leader that finds its bucket empty waits for confirmation before it uploads
upload_again() {
	local deadline=$((SECONDS + 60))
	until grep -qw idle "$1/.protofs/.ctl/upload" || { echo 1 >"$1/.protofs/.ctl/attach-bucket"; } 2>/dev/null; do
		((SECONDS < deadline)) || die "the leader does not upload: see $1/.protofs/.ctl/upload"
		sleep 0.2
	done
}

end_cluster() {
	local program=$1 dir=$2 n deadline
	for n in "${cluster_members[@]}"; do
		! mountpoint -q -- "$dir/$n.mnt" || "$program" umount "$dir/$n.mnt" || (($? == 7)) # the store keeps its backlog
	done
	! s3_runs "$dir" || kill "$(<"$dir/s3/pid")"
	deadline=$((SECONDS + 600))
	while s3_runs "$dir"; do
		((SECONDS < deadline)) || die "the S3 server, process $(<"$dir/s3/pid"), has not stopped in ten minutes"
		sleep 0.2
	done
}

# Mounts the members concurrently, because electing a leader takes a majority.
mount_members() {
	local program=$1 dir=$2 n waiting=() cloud=() writers=()
	[[ ! -e $dir/any ]] || writers=(-o writers=any)
	[[ ! -d $dir/s3 ]] || cloud=(--cloud s3://demo/cluster --upload-interval 1s --endpoint "$(s3_value "$dir" AWS_ENDPOINT_URL)"
		--region "$(s3_value "$dir" AWS_REGION)" --credentials "$dir/s3/credentials" --profile default)
	for n in "${cluster_members[@]}"; do
		if [[ -d $dir/$n && -z $(mounted_at "$dir/$n") ]]; then
			mkdir -p -- "$dir/$n.mnt" 2>/dev/null || true
			"$program" mount "$dir/$n" "$dir/$n.mnt" "${cloud[@]}" "${writers[@]}" &
			waiting+=("$!")
		fi
	done
	for n in "${waiting[@]}"; do
		wait "$n" || die "not all members could be mounted"
	done
}

# leader_of DIR: the number of the leader; nothing if there is none
leader_of() {
	local n
	for n in "${cluster_members[@]}"; do
		if grep -qs '^cluster .* writes' "$1/$n.mnt/.protofs/.ctl/status"; then
			printf '%s\n' "$n"
			return
		fi
	done
}

# what_to_try PROGRAM DIR LEADER: every indented line must work in a shell exactly as printed
what_to_try() {
	local p d leader=$3 other upload='' everywhere=''
	p=$(typed "$1")
	d=$(typed "$2")
	[[ ! -d $2/s3 ]] || upload="

The leader uploads to the S3 server at $(s3_value "$2" AWS_ENDPOINT_URL), whose bucket is in memory. Wait for the upload, and look at it:
  echo 1 > $d/$leader.mnt/.protofs/.ctl/flush
  cat $d/$leader.mnt/.protofs/.ctl/upload"
	other=$((leader % 3 + 1))
	[[ ! -e $2/any ]] || everywhere="

With writers=any, every member writes. Append on all three at once, and count the lines:
  for n in 1 2 3; do (for i in \$(seq 100); do echo \$n \$i >> $d/\$n.mnt/log; done) & done; wait
  wc -l < $d/$other.mnt/log

Take a lock on one member, and see it from another:
  flock $d/$other.mnt/log $p status $d/$leader.mnt | grep ^locks"
	cat <<-TEXT

		Three members replicate one store. They are mounted at $2/1.mnt, 2.mnt and 3.mnt.
		Member $leader is the leader. Copy what you want to try into a shell.

		Write on one member, and read on another:
		  echo hi > $d/$leader.mnt/hello.txt && sync $d/$leader.mnt/hello.txt
		  cat $d/$other.mnt/hello.txt$everywhere

		See which member leads, and whether the followers are in sync:
		  $p status $d/$leader.mnt$upload

		Kill the leader, and watch the failover:
		  kill -9 \$(head -n 1 $d/$leader/lock)
		  $p status --watch --count 8 $d/$other.mnt | grep -A 3 ^cluster

		Restart it. It catches up as a follower:
		  $p mount $d/$leader $d/$leader.mnt
		  cat $d/$leader.mnt/hello.txt

		Unmount them all. The data stays in $2:
		  ./dev cluster --end $d

		./dev cluster $d mounts them again.
	TEXT
}

main() {
	local dir program=$root/build/dev/bin/protofs n token option='' emptied=no
	if [[ ${1-} == --end || ${1-} == --s3 || ${1-} == --any ]]; then
		option=$1
		shift
	fi
	dir=$(absolute "${1-${XDG_DATA_HOME:-$HOME/.local/share}/protofs/cluster}")
	if [[ $option == --end ]]; then
		end_cluster "$program" "$dir"
		return
	fi
	need_fuse
	[[ $option != --s3 || ! -d $dir/1 || -d $dir/s3 ]] ||
		die "the cluster in $dir was made without S3. Name a new directory: ./dev cluster --s3 DIR"
	[[ $option != --any || ! -d $dir/1 || -e $dir/any ]] ||
		die "the cluster in $dir was made with one writer. Name a new directory: ./dev cluster --any DIR"
	build dev protofs
	mkdir -p -- "$dir"
	[[ $option != --s3 ]] || mkdir -p -- "$dir/s3"
	[[ $option != --any ]] || : >"$dir/any"
	if [[ -d $dir/s3 ]] && ! s3_runs "$dir"; then
		[[ ! -d $dir/1 ]] || emptied=yes
		end_cluster "$program" "$dir" # members that are still mounted know the port of the last server
		start_s3 "$dir"
	fi
	mount_members "$program" "$dir"
	for n in "${cluster_members[@]}"; do
		[[ ! -d $dir/$n ]] || continue
		say "Creating member $n"
		if ((n == 1)); then
			"$program" cluster create "$dir/$n" --listen "127.0.0.1:$(free_port)"
		else
			token=$("$program" cluster invite -q "$dir/1.mnt")
			"$program" cluster join "$dir/$n" "$token" --listen "127.0.0.1:$(free_port)"
		fi
		mount_members "$program" "$dir"
	done
	n=$(leader_of "$dir")
	[[ -n $n ]] || die "there is no leader yet: see $(typed "$program") status $(typed "$dir")/1.mnt"
	[[ $emptied == no ]] || upload_again "$dir/$n.mnt"
	what_to_try "$program" "$dir" "$n"
}
