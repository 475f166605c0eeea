#!/bin/bash
# PostgreSQL with its data in the directory $1 of a mount. `protofs run` starts this on the leader only.
set -euo pipefail

data=$1
bin=$(echo /usr/lib/postgresql/*/bin)
as_postgres=(setpriv --reuid postgres --regid postgres --init-groups)

# A failover can interrupt initdb, so the directory gets its name last.
if [[ ! -d $data ]]; then
	rm -rf "$data.new"
	install -d -o postgres -g postgres -m 700 "$data.new"
	"${as_postgres[@]}" "$bin/initdb" --locale C.UTF-8 --auth scram-sha-256 --pwfile /run/secrets/password "$data.new"
	echo 'host all all all scram-sha-256' >>"$data.new/pg_hba.conf"
	sync "$data.new/pg_hba.conf"
	mv -T "$data.new" "$data"
	sync "$(dirname "$data")"
fi
# The process id in it may be that of another container.
rm -f "$data/postmaster.pid"
exec "${as_postgres[@]}" "$bin/postgres" -D "$data" -h '*' -k ''
