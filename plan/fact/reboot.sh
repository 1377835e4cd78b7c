if read -r line <"$1"; then echo "record $line"; fi
if [ -e "$2" ]; then echo "required $2 exists"; exit; fi
running=$(uname -r)
ticks=$(sed 's/.*) //' /proc/1/stat | cut -d ' ' -f 20) # when systemd started
booted=$(($(sed -n 's/^btime //p' /proc/stat) + ticks / 100))
for file in "$3"/vmlinuz-[0-9]*; do
	kernel=${file##*/vmlinuz-}
	if [ ! -f "$file" ] || [ "$kernel" = "$running" ] || [ "$(stat -c %Z -- "$file")" -lt "$booted" ]; then continue; fi
	if [ "$(printf '%s\n' "$running" "$kernel" | sort -V | tail -n 1)" = "$kernel" ]; then
		echo "required kernel $kernel is installed, and $running is running"
		exit
	fi
done
if command -v needs-restarting >/dev/null; then
	said=$(timeout 60 needs-restarting -r 2>&1) && exit
elif command -v dnf >/dev/null; then
	said=$(timeout 60 dnf -C '--disablerepo=*' needs-restarting -r 2>&1) && exit
else
	exit
fi
case $said in
*'Reboot is required'*) echo 'required needs-restarting -r reports updated core packages' ;;
*'No such command'*) ;;
*) echo "unknown needs-restarting -r failed: $(printf '%s\n' "${said:-no output}" | tail -n 1)" ;;
esac
