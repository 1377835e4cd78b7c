# Bash completion for kinstall: source <(kinstall completion)
_kinstall() {
	# COMP_WORDS is split at colons, which step names contain.
	local line=${COMP_LINE:0:COMP_POINT} word= words candidate
	read -ra words <<<"$line"
	[[ $line == *[[:space:]] ]] || { word=${words[-1]}; unset 'words[-1]'; }
	[[ $word == -* ]] && words+=("$word")
	COMPREPLY=()
	while IFS= read -r candidate; do
		[[ $word == -* && $word != --* ]] && candidate=-${candidate#--} # flags take one dash or two
		[[ $candidate == "$word"* ]] || continue
		# Bash replaces only the text after the last colon.
		[[ $word == *:* && $COMP_WORDBREAKS == *:* ]] && candidate=${candidate#"${word%:*}:"}
		COMPREPLY+=("$candidate")
	done < <("${words[@]}" --generate-bash-completion 2>/dev/null)
}
complete -o bashdefault -o default -F _kinstall kinstall
