#!/bin/sh
# Written by kinstall. Writes the host's metrics for the textfile collector of Prometheus'
# node exporter. kinstall-metrics.timer runs it.
set -u
umask 022
mkdir -p /run/kinstall-metrics
cd /run/kinstall-metrics || exit

certificate_date() {
	printed=$(openssl x509 -noout "$1" -in "$2" 2>/dev/null) || return
	date -d "$(echo "${printed#*=}" | awk '{ print $2, $1, $4, $3, "+0000" }')" +%s
}

reboot_check() (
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
)

gauge() { printf '# HELP kinstall_local_%s %s\n# TYPE kinstall_local_%s gauge\n' "$1" "$2" "$1"; }

metrics() {
	gauge timestamp_seconds 'When this file was written.'
	echo "kinstall_local_timestamp_seconds $(date +%s)"

	gauge certificate_expiry_timestamp_seconds 'When a certificate or a CA on this host expires.'
	sed -nE 's,^    "(cert|rotatedcert|authorityfile):(/[A-Za-z0-9_./-]+)": [{]$,\2,p' /var/lib/kinstall/state.json | while read -r file; do
		if end=$(certificate_date -enddate "$file"); then
			echo "kinstall_local_certificate_expiry_timestamp_seconds{path=\"$file\"} $end"
		fi
	done

	if [ "$(systemctl show --property=LoadState --value kinstall-renewal.service)" = loaded ]; then
		gauge renewal_success '1 unless the last check or renewal of certificates failed.'
		if systemctl is-failed --quiet kinstall-renewal.service; then succeeded=0; else succeeded=1; fi
		echo "kinstall_local_renewal_success $succeeded"
	fi

	# A snapshot gets its name only after it is verified.
	taken=$(stat -c %Y -- /var/lib/etcd-backups/etcd-[0-9]*Z-r[0-9]*.db 2>/dev/null | sort -n | tail -n 1)
	gauge snapshot_timestamp_seconds 'When this etcd member took its newest snapshot, or 0.'
	echo "kinstall_local_snapshot_timestamp_seconds ${taken:-0}"

	gauge reboot_required '1 if this host needs a reboot.'
	echo "kinstall_local_reboot_required $(reboot_check /dev/null /run/reboot-required /boot /proc | grep -c '^required ')"
}

metrics >kinstall.new && mv kinstall.new kinstall.prom
