# shellcheck shell=bash
# What the commits under test have changed. The linters and the mutants cover that, and sample the rest.

# Without a BASE, the change is what the upstream branch lacks. A checkout that cannot tell takes its last six hours.
default_base() {
	local base
	base=$(checkout_git merge-base HEAD '@{upstream}') && [[ $base != $(checkout_git rev-parse HEAD) ]] ||
		base=$(checkout_git rev-list -1 --before=$(($(checkout_git log -1 --format=%ct) - 6 * 3600)) HEAD)
	echo "$base"
}

# changed_files [BASE]: one on each line. Fails if the change is unknown.
changed_files() {
	checkout_git diff --name-only "${1:-$(default_base)}" -- && checkout_git ls-files --others --exclude-standard
}
