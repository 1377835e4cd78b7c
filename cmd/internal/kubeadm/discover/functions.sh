
root=${KINSTALL_IMPORT_ROOT:-}
record() { printf '%s %s ' "$1" "$2"; base64 | tr -d '\n'; echo; }
entry() {
	p=$root$2
	if [ -d "$p" ]; then find "$p/" -mindepth 1 -maxdepth 1 -printf '%f\0' | record directory "$1"
	elif [ -S "$p" ]; then : | record socket "$1"
	elif [ -f "$p" ] && [ -r "$p" ] && [ "$(stat -L -c %s "$p")" -le 1048576 ]; then head -c 1048576 "$p" | record file "$1"
	elif [ -e "$p" ]; then : | record other "$1"
	else : | record missing "$1"
	fi
}
