# Completion of protofs(1) for bash. The program generates the candidates from its option tables.
# shellcheck shell=bash

_protofs() {
	local rest=${COMP_LINE:0:COMP_POINT} words=() word line kept

	# bash splits words at '=' and ':'. Join them again, and end at the cursor.
	for word in "${COMP_WORDS[@]:0:COMP_CWORD+1}"; do
		[[ $rest != [[:space:]]* && ${#words[@]} -gt 0 ]] || words+=('')
		rest=${rest#"${rest%%[![:space:]]*}"}
		words[-1]+=${rest:0:${#word}}
		rest=${rest:${#word}}
	done
	# Readline replaces only $2, the end of the last word.
	kept=${words[-1]%"$2"}
	kept=${kept//[\\\"\']/}
	words=("${words[@]//[\\\"\']/}")

	COMPREPLY=()
	while IFS=$'\t' read -r line _; do
		if [[ $line == :files ]]; then
			mapfile -t -O "${#COMPREPLY[@]}" COMPREPLY < <(compgen -f -- "$2")
		else
			COMPREPLY+=("${line#"$kept"}")
		fi
	done < <("${1/#\~/$HOME}" --complete "${words[@]:1}" 2>/dev/null)
	# A value follows NAME=. As a file name, its '=' would be quoted.
	[[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace +o filenames
}

complete -o filenames -F _protofs protofs
