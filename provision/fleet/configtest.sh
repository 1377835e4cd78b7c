set -eu
staged=$1 file=$2
shift 2
if [ -e "$file" ]; then
	mount --bind -- "$staged" "$file"
else
	cd -- "${file%/*}"
	mount -t tmpfs -o mode=0700 kinstall "${file%/*}"
	cp -a -- ./. "${file%/*}"
	cp -p -- "$staged" "$file"
	cd /
fi
echo asked >&3
exec "$@" </dev/null >&2 3>&-
