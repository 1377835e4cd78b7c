# Prints "stall DURATION" for each recent fdatasync that etcd has logged as slow, "mean
# DURATION", and "leaderless" for each loss of the leader in the last minute. It prints
# "frozen" if a signal has stopped etcd, and "syncing" if a thread stays in fdatasync for
# a second. The arguments are a client certificate and its key.
[ -e "$1" ] || exit
timeout 10 journalctl -q -o cat -u etcd.service --since -15min | sed -n '/"slow fdatasync"/s/.*"took":"\([^"]*\)".*/stall \1/p'
timeout 10 journalctl -q -o cat -u etcd.service --since -1min | sed -n 's/.* lost leader .*/leaderless/p'

pid=$(systemctl_show -p MainPID --value etcd.service)
if grep -q '^State:.T' "/proc/$pid/status"; then
	echo frozen
	exit
fi
case $(uname -m) in x86_64) fdatasync=75 ;; aarch64) fdatasync=83 ;; *) fdatasync=unknown ;; esac
threads="/proc/$pid/task/*/syscall" limit=3
for sample in 1 2 3 4 5 last; do
	threads=$(grep -l "^$fdatasync " $threads)
	[ -n "$threads" ] || break
	if [ $sample = last ]; then
		echo syncing
		limit=0.5 # some metrics need a lock that a commit holds
	else
		sleep 0.2
	fi
done
printf 'GET /metrics HTTP/1.0\r\n\r\n' | timeout $limit openssl s_client -quiet -no-CAfile -no-CApath -cert "$1" -key "$2" -connect 127.0.0.1:2379 |
	awk '$1 == "etcd_disk_wal_fsync_duration_seconds_sum" { sum = $2 }
		$1 == "etcd_disk_wal_fsync_duration_seconds_count" && $2 >= 100 { printf "mean %.3fs\n", sum / $2 }'
