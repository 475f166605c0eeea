#!/bin/bash
# Generates the secrets of the compose files, unless they exist. Each directory in /secrets is a volume.
set -euo pipefail
umask 077
cd /secrets

# keep FILE COMMAND...: FILE gets the output of COMMAND, whole or not at all
keep() {
	[[ ! -e $1 ]] || return 0
	"${@:2}" >"$1.new"
	sync "$1.new"
	mv "$1.new" "$1"
}

# certificate PATH OPTION...: writes PATH.pem and PATH.key
certificate() {
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650 \
		-subj "/O=protofs ${1##*/}" -out "$1.pem" -keyout "$1.key" "${@:2}"
}

keep member/secret openssl rand -hex 32
keep app/password openssl rand -hex 16
chmod 444 app/password # initdb reads it as the user postgres
keep app/pgpass echo "*:*:*:postgres:$(<app/password)"

if [[ -d etcd ]] && ! cmp -s etcd/ca.pem member/etcd-ca.pem; then
	signed=(-CA etcd/ca.pem -CAkey etcd/ca.key -addext basicConstraints=CA:FALSE)
	certificate etcd/ca
	certificate etcd/server "${signed[@]}" -addext 'subjectAltName=DNS:etcd,IP:127.0.0.1'
	certificate member/etcd-client "${signed[@]}" -addext extendedKeyUsage=clientAuth
	rm etcd/ca.key
	sync etcd/* member/*
	cp etcd/ca.pem member/etcd-ca.pem
fi
