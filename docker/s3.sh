#!/bin/bash
# An S3 server to try protofs with: Ceph's RADOS gateway on port 7480, over one monitor and one OSD on loopback.
# It creates the bucket $1, and writes the credentials for it to the file $2. Its data is in /var/lib/s3.
set -euo pipefail
umask 077

bucket=$1 credentials=$2
data=/var/lib/s3
libraries=$(dirname /usr/lib/*/rados-classes)
daemons=()
export CEPH_CONF=$data/ceph.conf

configure() {
	cat >"$CEPH_CONF" <<-CONF
		[global]
		fsid = $1
		mon host = v2:127.0.0.1:3300
		public addr = 127.0.0.1
		auth cluster required = none
		auth service required = none
		auth client required = none
		ms mon client mode = crc
		run dir = $data
		crash dir = $data
		log to file = false
		mon cluster log to file = false
		mon data = $data/mon
		mon data avail crit = 1
		mon allow pool size one = true
		paxos propose interval = 0.05
		osd data = $data/osd
		osd class dir = $libraries/rados-classes
		plugin dir = $libraries/ceph
		erasure code dir = $libraries/ceph/erasure-code
		osd pool default size = 1
		osd pool default pg num = 1
		osd pool default pg autoscale mode = off
		osd crush chooseleaf type = 0
		osd memory target = 1073741824
		bluestore block size = ${S3_BYTES:-107374182400}
		rgw frontends = beast endpoint=0.0.0.0:7480 tcp_nodelay=1
	CONF
}

start() {
	"$@" --foreground &
	daemons=("$!" "${daemons[@]}")
}

# In reverse order, since each daemon needs those before it to stop cleanly.
stop() {
	local pid
	for pid in "${daemons[@]}"; do
		kill "$pid" 2>/dev/null || continue
		wait "$pid" || true
	done
}

# A shell runs no trap while it waits for a command in the foreground.
interruptible() {
	"$@" &
	wait "$!"
}

format() {
	local fsid
	fsid=$(</proc/sys/kernel/random/uuid)
	rm -rf "$data"/{mon,osd}
	mkdir "$data"/{mon,osd}
	configure "$fsid"
	monmaptool --create --clobber --addv a '[v2:127.0.0.1:3300]' --fsid "$fsid" "$data/monmap"
	interruptible ceph-mon -i a --mkfs --monmap "$data/monmap"
	start ceph-mon -i a
	interruptible ceph osd create "$fsid"
	interruptible ceph osd crush add osd.0 1 root=default host=s3
	interruptible ceph-osd -i 0 --mkfs --osd-uuid "$fsid"
	start ceph-osd -i 0
	interruptible radosgw-admin user create --uid protofs --display-name protofs >"$data/user.new"
	sync "$data/user.new" "$CEPH_CONF"
	mv "$data/user.new" "$data/user.json"
}

field() {
	sed -nE "s/.*\"$1\": \"(.*)\".*/\1/p" "$data/user.json"
}

make_bucket() {
	curl --silent --fail --max-time 30 --request PUT --aws-sigv4 aws:amz:us-east-1:s3 \
		--header "x-amz-content-sha256: $(sha256sum </dev/null | cut -d ' ' -f 1)" \
		--config - "http://127.0.0.1:7480/$bucket" <<<"user = $(field access_key):$(field secret_key)"
}

trap stop EXIT
trap 'exit 0' TERM INT
if [[ -e $data/user.json ]]; then
	start ceph-mon -i a
	start ceph-osd -i 0
else
	format
fi
start radosgw
printf '[default]\naws_access_key_id = %s\naws_secret_access_key = %s\n' "$(field access_key)" "$(field secret_key)" \
	>"$credentials.new"
mv "$credentials.new" "$credentials"
until interruptible make_bucket; do
	kill -0 "${daemons[@]}"
	sleep 0.5
done
wait -n "${daemons[@]}"
