# Prints "stall DURATION" for each recent fdatasync that etcd has logged as slow, and
# "mean DURATION". The arguments are a client certificate and its key.
[ -e "$1" ] || exit
timeout 10 journalctl -q -o cat -u etcd.service --since -15min | sed -n '/"slow fdatasync"/s/.*"took":"\([^"]*\)".*/stall \1/p'
printf 'GET /metrics HTTP/1.0\r\n\r\n' | timeout 3 openssl s_client -quiet -no-CAfile -no-CApath -cert "$1" -key "$2" -connect 127.0.0.1:2379 |
	awk '$1 == "etcd_disk_wal_fsync_duration_seconds_sum" { sum = $2 }
		$1 == "etcd_disk_wal_fsync_duration_seconds_count" && $2 >= 100 { printf "mean %.3fs\n", sum / $2 }'
