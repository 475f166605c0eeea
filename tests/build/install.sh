#!/usr/bin/env bash
# The packages hold the manual, the unit's directory and every released header, and the library's package shares no
# file with that of another SONAME. The Python package has its licence.
#
# usage: install.sh CMAKE BUILD_DIR
set -euo pipefail
source=$(realpath "$(dirname "$0")/../..")
top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT
for component in protofs engine engine-dev csi; do
	DESTDIR=$top/$component "$1" --install "$2" --prefix /usr --component "$component" >/dev/null
done
[[ ! -e $2/bin/protofs-csi ]] || ls "$top"/csi/usr/bin/protofs-csi
cd "$top"
if find protofs -name protofs-csi -o -name protofs-csi.8 | grep .; then
	echo "these files belong in the driver's package"
	exit 1
fi

ls -d protofs/var/lib/protofs protofs/usr/share/doc/protofs/{README.md,docs/guide/{s3,cluster,backups}.md} \
	protofs/usr/sbin/{{mount,umount}.fuse.protofs,umount.fuse} protofs/etc/protofs/{run,nfs} protofs/usr/lib/systemd/system-generators/protofs-generator \
	protofs/usr/share/{bash-completion/completions/protofs,zsh/vendor-completions/_protofs,fish/vendor_completions.d/protofs.fish} \
	protofs/usr/share/protofs/{protofs.rules.yml,grafana.json} \
	engine-dev/usr/include/protofs-engine/engine/{engine,disk}.h \
	engine-dev/usr/include/protofs-engine/base/{attr,hash,reterr,uuid}.h \
	engine-dev/usr/include/protofs-engine/protofs/{clock,remote}.h

soname=$(objdump -p "$(find engine -type f)" | awk '/SONAME/ {print $2}')
if find engine ! -type d ! -name "$soname" ! -name "$soname.*" | grep .; then
	echo "these files of the library's package are not named after $soname"
	exit 1
fi

# setuptools ships this file, and refuses the table form of the key "license" from February 2027.
cmp "$source/LICENSE" "$source/clients/python/LICENSE"
if grep -E '^license *= *\{' "$source/clients/python/pyproject.toml"; then
	exit 1
fi
