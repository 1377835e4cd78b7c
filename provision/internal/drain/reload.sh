main=$(systemctl show -p MainPID -- "$unit" | sed -n 's/^MainPID=//p')
before=
for pid in $(cat "/proc/$main/task/$main/children" 2>/dev/null || true); do
	if grep -aqs '^nginx: worker process' "/proc/$pid/cmdline"; then before="$before $pid"; fi
done
systemctl reload -- "$unit"
if [ "$(cat "/proc/$main/comm" 2>/dev/null || true)" = haproxy ]; then sleep 1; fi
tries=0
for pid in $before; do
	while [ "$tries" -lt 100 ] && grep -aqs '^nginx: worker process' "/proc/$pid/cmdline" && ! grep -aqs 'shutting down' "/proc/$pid/cmdline"; do
		sleep 0.05
		tries=$((tries + 1))
	done
done
