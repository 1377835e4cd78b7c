# record_digests FILE PATHS [SHA256]: PATHS has one path a line. SHA256 is the known digest of a
# single path. A subshell, so that the script around it keeps its settings.
record_digests() (
	set -u -f
	LC_ALL=C TZ=UTC0
	export LC_ALL TZ
	nl='
'
	IFS=$nl
	file=$1 paths=$2 sums=${3-} lines=
	umask 077
	[ -d "${file%/*}" ] || mkdir -p "${file%/*}" || exit 1
	# Hashing takes long, and others wait for the lock: it comes first.
	before=$(stat -c '%i %s %y %z' $paths) || exit 1
	[ -n "$sums" ] || sums=$(openssl dgst -sha256 -r $paths 2>/dev/null) || sums=$(sha256sum $paths) || exit 1
	after=$(stat -c '%i %s %y %z' $paths) || exit 1
	set -- $before
	for path in $paths; do
		digest=${sums%%"$nl"*} sums=${sums#*"$nl"}
		digest=${digest#\\}
		digest=${digest%% *}
		echo "$digest  $path"
		lines="$lines$digest $1|$path$nl"
		shift
	done
	# Where a file changes while it is hashed, nothing is recorded.
	[ "$after" = "$before" ] || lines=
	if command -v flock >/dev/null 2>&1; then
		exec 9>"$file.lock" || exit 1
		if ! flock -w 60 9; then
			echo "$file.lock: held for a minute" >&2
			exit 1
		fi
	fi
	kept=
	if [ -f "$file" ]; then
		while read -r line; do
			path=${line#*|}
			case $nl$paths$nl in *"$nl$path$nl"*) continue ;; esac
			if [ -f "$path" ]; then kept=$kept$line$nl; fi
		done <"$file"
	fi
	if printf %s "$kept$lines" >"$file.new" && mv -f "$file.new" "$file"; then exit 0; fi
	rm -f "$file.new"
	exit 1
)
