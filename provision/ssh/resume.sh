umask 077
set -f
IFS='
' # $dirs has one directory on each line
for file; do
	for dir in $dirs; do
		old=$dir/${file##*/}
		[ -O "$dir" ] && [ ! -L "$dir" ] && [ -f "$old" ] || continue
		[ "$old" = "$file" ] || [ ! -e "$file" ] || continue
		cp -- "$old" "$file.copy" || rm -f -- "$file.copy"
		rm -f -- "$old"
		mv -- "$file.copy" "$file" || continue
		printf found
		size=$(stat -c %s -- "$file") block=0
		while [ "$((block * size_of_block))" -lt "$size" ]; do
			sum=$(dd if="$file" bs="$size_of_block" skip="$block" count=1 iflag=fullblock status=none | sha256sum)
			printf ' %s' "${sum%% *}"
			block=$((block + 1))
		done
		break
	done
	echo
done
