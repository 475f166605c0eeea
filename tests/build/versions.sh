#!/usr/bin/env bash
# Only the migrations, their tests and the changelog name a version of protofs before the previous release.
#
# usage: versions.sh SOURCE_DIR
set -euo pipefail
cd "$1"

# ProtoBase has a version 0.1.0 of its own.
if grep -rnIE '(^|[^.0-9])0\.[1-7]\.0\b|(before|older than) (version )?0\.8\.0' --exclude-dir={.git,build,tests,upgrade,clients,azurite} --exclude={CHANGELOG.md,'protobase*'} . |
	grep -viE 'protobase|proto_db'; then
	echo "describe today's protofs, and leave earlier formats to store/upgrade/"
	exit 1
fi
