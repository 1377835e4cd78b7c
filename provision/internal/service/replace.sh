quit() {
	if systemctl is-active --quiet -- "$old_unit"; then systemctl kill --kill-who=main --signal="$quit_signal" -- "$old_unit"; fi
}
if (start); then
	quit
else
	quit
	if ! (start); then
		systemctl stop -- "$new_unit"
		systemctl restart -- "$old_unit"
		exit 1
	fi
fi
