# settle SESSION confirms a session of a run that has died. This is safe because the
# current lock holder has reached the host over a new connection, which is all that a
# confirmation proves. It fails if the host has already started the rollback. It uses
# the variables wants and boot.
settle() {
	mv -T -- "$1/armed" "$1/confirmed" 2>/dev/null || return
	systemctl stop "kinstall-revert-${1##*/session-}.timer" "kinstall-revert-${1##*/session-}.service" 2>/dev/null || true
	rm -f -- "$wants" "$boot"
}
