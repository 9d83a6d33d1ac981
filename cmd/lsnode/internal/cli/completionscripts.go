package cli

// completionScripts holds the completion script for each shell. The scripts get their candidates from
// "lsnode complete", so they stay correct after an upgrade.
var completionScripts = map[string]string{
	"bash": `# bash completion for lsnode
_lsnode() {
    local cur=${COMP_WORDS[COMP_CWORD]} before= line word
    local program=${COMP_WORDS[0]/#\~/$HOME}
    (( COMP_CWORD > 0 )) && before=${COMP_WORDS[COMP_CWORD-1]}
    COMPREPLY=()
    [[ $cur == "=" ]] && before="=" && word= || word=$cur
    while IFS= read -r line; do
        line=${line%%$'\t'*}
        case $line in
            :file) compopt -o filenames 2>/dev/null
                while IFS= read -r line; do COMPREPLY+=("$line"); done < <(compgen -f -- "$word") ;;
            :directory) compopt -o filenames 2>/dev/null
                while IFS= read -r line; do COMPREPLY+=("$line"); done < <(compgen -d -- "$word") ;;
            --*=*) [[ $before == "=" ]] && line=${line#*=}
                COMPREPLY+=("$line") ;;
            *) COMPREPLY+=("$line") ;;
        esac
    done < <("$program" complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -F _lsnode lsnode
`,
	"zsh": `#compdef lsnode
# zsh completion for lsnode
_lsnode() {
    local -a found
    local line word about files=
    while IFS= read -r line; do
        case ${line%%$'\t'*} in
            :file) files=file ;;
            :directory) files=directory ;;
            *) word=${${line%%$'\t'*}//:/\\:} about=${line#*$'\t'}
                found+=("$word${about:+:$about}") ;;
        esac
    done < <("${(Q)words[1]}" complete -- "${(@Q)words[2,CURRENT]}" 2>/dev/null)
    (( $#found )) && _describe lsnode found
    if [[ -n $files ]]; then
        compset -P '*='
        if [[ $files == directory ]]; then _files -/; else _files; fi
    fi
}
if [[ $funcstack[1] == _lsnode ]]; then
    _lsnode "$@"
else
    compdef _lsnode lsnode
fi
`,
	"fish": `# fish completion for lsnode
function __lsnode_complete
    set -l words (commandline -opc)
    set -l cur (commandline -ct)
    set -q cur[1]; or set cur ''
    set -l flag (string match -r '^--[^=]*=' -- $cur)
    set -l path (string replace -r '^--[^=]*=' '' -- $cur)
    for line in (command $words[1] complete -- $words[2..-1] $cur 2>/dev/null)
        switch $line
            case ':file*'
                for found in (__fish_complete_path $path)
                    echo "$flag$found"
                end
            case ':directory*'
                for found in (__fish_complete_directories $path)
                    echo "$flag$found"
                end
            case '*'
                echo $line
        end
    end
end
complete -c lsnode -f -a '(__lsnode_complete)'
`,
}
