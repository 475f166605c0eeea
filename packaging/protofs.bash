# Completion of protofs(1) for bash.
# shellcheck shell=bash

# Options of a subcommand; those that take a value end with '='.
_protofs_options() {
	local common='--help --usage --verbose --quiet'
	local cloud='--cloud= --durability= --upload-interval= --transfers= --bandwidth= --bucket-keep= --disk-max= --cache-max= --endpoint= --sts-endpoint= --region= --virtual-host --profile= --credentials= --instance-role --sse= --sse-kms-key= --storage-class= --ca-bundle= --key-path= --server-id='
	local secret='--key-file= --ask-passphrase'
	local keys="$secret --encrypt --compression="
	case $1 in
	init) echo "$common $cloud $keys --block-size= --layout= --node=" ;;
	clone) echo "$common ${cloud#* } $keys --at= --full --take-over --allow-data-loss --node= --json" ;;
	history) echo "$common ${cloud#* } $secret --json" ;;
	key) echo "$common $secret --json" ;;
	mount)
		echo "$common $cloud --foreground --allow-other --private-views --auto-unmount --blob-max= --cache-size=" \
			"--debug --election-timeout= --no-create --take-over --take-back --fence-programs --fence-root --flush-interval= --follow --gid= --http= --http-public --log=" \
			"--max-read= --noprotect --read-ahead= --receivers= --run-handover= --guard --restart --same-machine --ro --segment-size= --size= --spin=" \
			"--snapshot-interval= --snapshot-keep= --stop-timeout= --strict-root --uid= --store= $keys"
		;;
	umount) echo "$common --flush --lazy --shared --wait=" ;;
	snapshot) echo "$common --discard --json" ;;
	config) echo "$common --json --wait=" ;;
	put) echo "$common --format=" ;;
	cat) echo "$common --json --frame" ;;
	ls) echo "$common --json" ;;
	scrub) echo "$common --cloud --quick --json" ;;
	root) echo "$common --json --count= --expect=" ;;
	status) echo "$common --json --watch --count=" ;;
	stats) echo "$common --interval= --count= --json" ;;
	fsck) echo "$common --cloud --deep --repair --from= --allow-data-loss --json" ;;
	backup) echo "$common --verify --json" ;;
	restore) echo "$common $keys --no-encrypt --at= --layout= --allow-data-loss --json" ;;
	cluster) echo "$common $keys --peers= --members= --recover= --secret-file= --listen= --address= --layout= --leave --etcd= --etcd-cacert= --etcd-cert= --etcd-key= --etcd-user= --etcd-password-file= --force --mount= --timeout= --for= --ca-cert= --ca-key= --generate --json" ;;
	run) echo "$common --name= --stop-signal= --stop-timeout= --user=" ;;
	gc) echo "$common --atoms --dry-run --force --json" ;;
	prune) echo "$common --keep-roots= --yes --json" ;;
	bench) echo "$common --time= --json" ;;
	*) echo "$common" ;;
	esac
}

# Values of an option, one word each; fails where a file or free text is meant.
_protofs_values() {
	case $1 in
	--durability) echo 'local quorum cloud' ;;
	--compression) echo 'zstd none' ;;
	--format | -f) echo 'raw json msgpack' ;;
	--stop-signal) echo 'TERM INT QUIT HUP USR1 USR2' ;;
	--uid | --user) compgen -u | tr '\n' ' ' ;;
	--gid) compgen -g | tr '\n' ' ' ;;
	*) return 1 ;;
	esac
}

# Mountpoints of stores, as mountinfo escapes them.
_protofs_mountpoints() {
	local fields
	while read -r -a fields; do
		[[ " ${fields[*]} " == *" - fuse.protofs "* ]] && printf '%b\n' "${fields[4]//\\/\\0}"
	done </proc/self/mountinfo
}

# Candidates for the subcommand's argument number COUNT (from 1); none means file names.
_protofs_words() {
	local verb=$1 count=$2
	case $verb:$count in
	ls:2) echo 'segments atoms roots cloud' ;;
	root:2) echo 'show log set rollback' ;;
	cluster:1) echo 'start create invite join wait status promote remove move rotate renew coordinator' ;;
	key:1) echo 'status passwd export import' ;;
	snapshot:1) echo 'create list diff rollback delete' ;;
	config:1) echo 'get set' ;;
	config:[3-9]) echo 'durability upload_interval bucket_keep snapshot_interval snapshot_keep run_handover sse sse_kms_key storage_class' ;;
	help:1) _protofs_verbs ;;
	esac
}

_protofs_verbs() {
	echo 'init mount flush warm umount snapshot config put cat ls root status stats fsck scrub backup restore clone history key cluster run prune gc bench version'
}

_protofs() {
	local current=${COMP_WORDS[COMP_CWORD]} previous=${COMP_WORDS[COMP_CWORD - 1]}
	local verb=${COMP_WORDS[1]-} words place=0 i

	COMPREPLY=()
	if ((COMP_CWORD == 1)); then
		mapfile -t COMPREPLY < <(compgen -W "$(_protofs_verbs) help" -- "$current")
		return
	fi

	# bash splits --option=value at the '='
	if [[ $current == = ]]; then
		current=
	elif [[ $previous == = ]]; then
		previous=${COMP_WORDS[COMP_CWORD - 2]}
	fi
	[[ $verb:$previous != mount:-f ]] || previous=
	if words=$(_protofs_values "$previous"); then
		mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
		return
	fi
	if [[ $current == -* ]]; then
		mapfile -t COMPREPLY < <(compgen -W "$(_protofs_options "$verb")" -- "$current")
		COMPREPLY=("${COMPREPLY[@]%=}")
		return
	fi

	for ((i = 2; i <= COMP_CWORD; i++)); do
		[[ ${COMP_WORDS[i]} == -* ]] || place=$((place + 1))
	done
	words=$(_protofs_words "$verb" "$place")
	if [[ -n $words ]]; then
		mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
	elif [[ $verb == umount || $verb == flush || $verb:$place == stats:1 || $verb:$place == run:1 ]]; then
		words=$(_protofs_mountpoints)
		local IFS=$'\n'
		mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
	else
		mapfile -t COMPREPLY < <(compgen -f -- "$current")
	fi
}

complete -o filenames -F _protofs protofs
