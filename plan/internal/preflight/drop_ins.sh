found=
set -- "$@" service
for unit; do
	for dir in /etc /run /usr/local/lib /usr/lib; do
		for f in "$dir/systemd/system/$unit.d/"*.conf; do [ -e "$f" ] && found="$found$f
"; done
	done
done
[ -n "$found" ] || exit
IFS='
'
printf '%s\n' $found
grep -s -H -E '^[[:blank:]]*(ExecStart|Type|User|RootDirectory|RootImage)=' $found
