#!/bin/sh
# Written by kinstall. Writes the host's metrics for the textfile collector of Prometheus'
# node exporter. kinstall-metrics.timer runs it.
set -u
umask 022
mkdir -p {{sh .Directory}}
cd {{sh .Directory}} || exit
{{template "certificate-date"}}

reboot_check() (
{{- range .RebootCheck}}
	{{line .}}
{{- end}}
)

gauge() { printf '# HELP kinstall_local_%s %s\n# TYPE kinstall_local_%s gauge\n' "$1" "$2" "$1"; }

metrics() {
	gauge timestamp_seconds 'When this file was written.'
	echo "kinstall_local_timestamp_seconds $(date +%s)"

	gauge certificate_expiry_timestamp_seconds 'When a certificate or a CA on this host expires.'
	sed -nE 's,^    "(cert|rotatedcert|authorityfile):(/[A-Za-z0-9_./-]+)": [{]$,\2,p' {{sh .State}} | while read -r file; do
		if end=$(certificate_date -enddate "$file"); then
			echo "kinstall_local_certificate_expiry_timestamp_seconds{path=\"$file\"} $end"
		fi
	done

	if [ "$(systemctl show --property=LoadState --value {{.Renewal}})" = loaded ]; then
		gauge renewal_success '1 unless the last check or renewal of certificates failed.'
		if systemctl is-failed --quiet {{.Renewal}}; then succeeded=0; else succeeded=1; fi
		echo "kinstall_local_renewal_success $succeeded"
	fi
{{- if .Snapshots}}

	# A snapshot gets its name only after it is verified.
	taken=$(stat -c %Y -- {{sh .Snapshots}}/etcd-[0-9]*Z-r[0-9]*.db 2>/dev/null | sort -n | tail -n 1)
	gauge snapshot_timestamp_seconds 'When this etcd member took its newest snapshot, or 0.'
	echo "kinstall_local_snapshot_timestamp_seconds ${taken:-0}"
{{- end}}

	gauge reboot_required '1 if this host needs a reboot.'
	echo "kinstall_local_reboot_required $(reboot_check /dev/null{{range .RebootArgs}} {{sh .}}{{end}} | grep -c '^required ')"
}

metrics >kinstall.new && mv kinstall.new kinstall.prom
