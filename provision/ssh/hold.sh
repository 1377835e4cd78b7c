umask 022
mine() {
	{ IFS= read -r _; IFS= read -r token; } <"$lock"
	[ "${token-}" = "$own" ]
}
say() { echo "$1"; head -c 4096 "$lock" | head -n 1; exit 0; }
exec 9>>"$lock" || exit 73
flock -n -E 75 9
case $? in
0) ;;
75)
	[ -n "$again" ] || say taken
	mine || say lost
	pid=
	[ ! -e "$lock.writers" ] || read -r pid <"$lock.writers"
	# Some shells keep a descriptor at another number while a command runs without it.
	for fd in "/proc/${pid:-none}/fd"/*; do
		# shellcheck disable=SC3013 # dash, bash and BusyBox have -ef
		if [ "$fd" -ef "$lock" ]; then kill "$pid"; fi
	done
	flock -w "$holder_timeout" -E 75 9 || say taken
	;;
*) exit 70 ;;
esac
exec 8>>"$lock.writers" || exit 73
if [ -n "$again" ]; then
	mine || say lost
else
	flock -w "$writers_timeout" -E 75 8
	case $? in
	0) ;;
	75) say busy ;;
	*) exit 70 ;;
	esac
	rm -rf -- "$lock.runs"
	mkdir -m 0700 -- "$lock.runs" || exit 73
	printf '%s\n%s\n' "$name" "$own" >"$lock"
fi
echo $$ >"$lock.writers"
exec 8>&-
found=held
for file in $find; do
	if [ -e "$file" ]; then found='held, found'; fi
done
echo "$found"
while :; do
	timeout "$heartbeat_timeout" sh -c 'IFS= read -r line || exit 1; [ "$line" != "$1" ] || exit 4; [ -z "$line" ] || exit 3' sh "$discard" 9>&-
	case $? in
	0) ;;
	3) : >"$lock"; rm -rf -- "$lock.runs"; exit 0 ;;
	4) for dir in $staging; do [ ! -d "$dir" ] || [ "$(stat -c %a -- "$dir")" != 700 ] || rm -rf -- "$dir"; done ;;
	*) exit 0 ;;
	esac
done
