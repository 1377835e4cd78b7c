umask 077
set -C
receive() {
	if [ -n "$2" ]; then dd of="$1" bs=1 seek="$2" count=0 status=none; else true >"$1"; fi || return
	if [ "$#" -gt 3 ]; then
		dd bs=1048576 count="$(($3 - ${2:-0}))" iflag=count_bytes,fullblock status=none >>"$1" && others "$@" && return
	elif cat >>"$1"; then
		came=$(stat -c %s -- "$1")
		if [ "$came" -eq "$3" ]; then return; fi
		echo "$came of $3 bytes arrived" >&2
	fi
	rm -f -- "$1"
	return 1
}
others() { shift 3; receive "$@"; }
