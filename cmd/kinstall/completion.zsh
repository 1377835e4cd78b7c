#compdef kinstall
# Zsh completion for kinstall: source <(kinstall completion zsh)
_kinstall() {
	local word=${(Q)words[CURRENT]}
	local -a line=("${(@Q)words[1,CURRENT-1]}") candidates
	[[ $word == -* ]] && line+=("$word")
	candidates=(${(f)"$("${line[@]}" --generate-bash-completion 2>/dev/null)"})
	[[ $word == -* && $word != --* ]] && candidates=("${(@)candidates/#--/-}") # flags take one dash or two
	compadd -a candidates || _files
}
# If this file is in a directory of $fpath, zsh runs it as the completion function.
if [[ $funcstack[1] == _kinstall ]]; then _kinstall "$@"; else compdef _kinstall kinstall; fi
