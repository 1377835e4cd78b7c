# Probes the upstream servers of this node's CoreDNS pods. The arguments are the query's
# name, and any servers of the inventory, as ADDRESS or ADDRESS/PORT. If none answers a
# pod, the script prints the servers, then "host" if one answers the node, and "needed"
# if CoreDNS logs failed queries.
query=$1
shift
servers_in() { awk '$1 == "nameserver" && n++ < 3 { print $2 }' "$1" | sort -u; }

# Any reply counts, because an air-gapped server has no root zone. A server that the node
# no longer uses must also not fail or refuse: the last digit is the response code.
case $query in old-*) good='^ 6b 69 .. .[03]' ;; *) good='^ 6b 69' ;; esac

# answers PID SECONDS queries all servers, in the network namespace of a process. Some
# servers drop queries for the root zone, so it also queries example.com.
answers() {
	for server in $servers; do
		case $server in */*) ;; *) server=$server/53 ;; esac
		for question in '\0\0\2' '\7example\3com\0\0\1'; do
			timeout "$2" nsenter -t "$1" -n bash -c 'exec 3<>"/dev/udp/$0" && printf "ki\1\0\0\1\0\0\0\0\0\0$1\0\1" >&3 && od -A n -N 4 -t x1 <&3' "$server" "$question" &
		done
	done | grep -q "$good"
}

has bash && has nsenter || exit
for pid in $(pidof coredns); do
	pod=$(tr '\000' '\n' <"/proc/$pid/environ" | sed -n 's/^HOSTNAME=coredns-//p')
	ls -d "$pod_logs/kube-system_coredns-${pod}_"* >/dev/null || continue
	servers=$* kind=upstreams
	if [ $# = 0 ]; then
		servers=$(servers_in "/proc/$pid/root/etc/resolv.conf")
		current=$(servers_in "$(sed -n 's/^resolvConf: *//p' /var/lib/kubelet/config.yaml | tr -d '"')")
		if [ -n "$current" ] && [ "$current" != "$servers" ]; then kind=old-upstreams; fi
	fi
	if [ "$kind" != "$query" ] || [ -z "$servers" ] || answers "$pid" 1; then continue; fi
	evidence=$(
		if answers $$ 1; then echo host; fi
		if tail -q -n 50 "$pod_logs/kube-system_coredns-${pod}_"*/coredns/*.log | grep -v ' HINFO: ' | grep -q plugin/errors; then echo needed; fi
	)
	# Before an error is reported, wait for a server that itself waits for another server.
	if { [ -n "$evidence$*" ] || [ "$kind" = old-upstreams ]; } && answers "$pid" 12 || [ ! -e "/proc/$pid" ]; then continue; fi
	echo $servers
	echo "$evidence"
	exit
done
