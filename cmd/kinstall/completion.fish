# Fish completion for kinstall: kinstall completion fish | source
function __kinstall_complete
	set -l line (commandline -opc)
	set -l word (commandline -ct)
	string match -q -- '-*' $word; and set -a line $word
	set -l candidates ($line --generate-bash-completion 2>/dev/null)
	# Flags take one dash or two.
	string match -qr -- '^-($|[^-])' $word; and set candidates (string replace -r -- '^--' - $candidates)
	printf '%s\n' $candidates
end
complete -c kinstall -n __fish_use_subcommand -f
complete -c kinstall -a '(__kinstall_complete)'
