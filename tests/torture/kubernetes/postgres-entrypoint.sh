#!/bin/bash
# Starts the stand-in for the image "postgres". It takes the same variables, and knows nothing of protofs.
set -euo pipefail

if [[ ! -s $PGDATA/PG_VERSION ]]; then
	initdb --locale C.UTF-8 --data-checksums --auth scram-sha-256 --pwfile "$POSTGRES_PASSWORD_FILE"
	echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec postgres -h '*' -k ''
