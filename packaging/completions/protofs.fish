# Completion of protofs(1) for fish. The program generates the candidates from its option tables.

function __protofs_candidates
    set -l words (commandline -opc)
    set -l current (commandline -ct | string unescape)
    set -l program (string replace -r '^~' -- $HOME $words[1])
    set -e words[1]
    type -q $program; and $program --complete $words "$current" 2>/dev/null
end

complete -c protofs -f -a '(__protofs_candidates | string match -v :files)'
complete -c protofs -F -n 'contains -- :files (__protofs_candidates)'
