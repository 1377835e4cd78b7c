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
# A process with another root is in a container, unless it belongs to a service, as
# HAProxy's workers do. /usr/local has kinstall's own binaries.
replaced=$(timeout 30 grep -a -s -H -m 1 -E ' r-xp [^/]*/(usr/)?(lib[^/]*|s?bin|share)/.* \(deleted\)$' "$4"/[0-9]*/maps)
if [ $? = 124 ]; then echo 'unknown the processes could not be read within 30 s'; fi
login=$(grep -s -m 1 '/session-[^/]*\.scope$' "$4/self/cgroup") # kinstall's own, which ends with the run
printf '%s\n' "$replaced" | while IFS= read -r line; do
	process=${line%%/maps:*} file=${line#* /}
	if [ -n "$login" ] && grep -qsxF -- "$login" "$process/cgroup"; then continue; fi
	if [ "$process/root" -ef / ] || grep -qs ':/system\.slice/[^/]*\.service$' "$process/cgroup"; then
		echo "required $(cat "$process/comm") uses the replaced /${file% (deleted)}"
	fi
done | grep -a -m 1 . && exit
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
