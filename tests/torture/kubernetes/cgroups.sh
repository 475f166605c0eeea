# shellcheck shell=bash
# Control groups (version 1) below those of the calling process, whose limits therefore still apply.

# own_cgroups: the caller's directory in each hierarchy
own_cgroups() {
	local controllers path
	while IFS=: read -r _ controllers path; do
		[[ -z $controllers ]] || echo "/sys/fs/cgroup/${controllers#name=}${path%/}"
	done </proc/self/cgroup
}

# join_cgroup NAME: creates the group, and moves this shell into it
join_cgroup() {
	local parents parent file
	mapfile -t parents < <(own_cgroups)
	for parent in "${parents[@]}"; do
		mkdir "$parent/$1"
		for file in cpuset.cpus cpuset.mems; do
			[[ ! -e $parent/$file ]] || cat "$parent/$file" >"$parent/$1/$file"
		done
		echo "$BASHPID" >"$parent/$1/cgroup.procs"
	done
}

try_remove_cgroup() {
	local parent result=0
	while read -r parent; do
		[[ -d $parent/$1 ]] || continue
		# runc freezes a container while it changes it, and a frozen process does not die.
		find "$parent/$1" -name freezer.state -exec tee {} + <<<THAWED >/dev/null
		find "$parent/$1" -depth -type d -delete || result=1
	done < <(own_cgroups)
	return "$result"
}

# remove_cgroup NAME: waits until the killed processes of the group have ended
remove_cgroup() {
	local deadline=$((SECONDS + 120))
	until try_remove_cgroup "$1" 2>/dev/null || ((SECONDS > deadline)); do sleep 0.2; done
	try_remove_cgroup "$1"
}
