# lost_packets ADDRESS... runs only after a test of pod_view has failed. It prints what
# tells the causes apart, as lines "KIND TEXT". plan/internal/health/packets.go reads them.
lost_packets() {
	lost=$(echo "$results" | sed -n 's/^view [0-9]* \([0-9.]*\) silent$/\1/p')
	own=$(nsenter -t "$pid" -n ip -o -4 addr show scope global | sed 's/.* inet \([0-9.]*\).*/\1/')
	uplink=$(ip -o addr show to "$address" | awk '{ print $2; exit }')
	tunnels=$(ip -o link show type vxlan | awk -F '[:@] ?' '{ print $2 }')
	for device in $(ip -o route get "$own" | sed 's/.* dev \([^ ]*\).*/\1/') ${tunnels:-$uplink}; do
		if grep -qx 0 "/proc/sys/net/ipv4/conf/$device/forwarding"; then echo "forwarding net.ipv4.conf.$(echo "$device" | tr . /).forwarding"; fi
	done
	for device in cni0 $tunnels; do
		case $(ip -o link show dev "$device") in '' | *[\<,]UP[,\>]*) ;; *) echo "down $device" ;; esac
	done
	case $api in *:*) family=ip6 ;; *) family=ip ;; esac
	if [ "$family" = ip6 ] && grep -qx 0 /proc/sys/net/ipv6/conf/all/forwarding; then echo "forwarding net.ipv6.conf.all.forwarding"; fi
	service_rules
	for peer in $lost; do
		case $(ip -o route get fibmatch "$peer") in '' | default*) unrouted "$peer" ;; esac
		if pod_ping -c 2 "$peer"; then echo "ping $peer"; fi
	done
	if ethtool -i "$uplink" | grep -qx 'driver: vmxnet3'; then
		for device in $tunnels; do
			if ethtool -k "$device" | grep -q 'tx-checksum-ip-generic: on'; then echo "offload $device"; fi
		done
	fi
	before=$(drop_counters "$family")
	patience=2
	pod_tests "$@" >/dev/null
	dropped_since "$family" "$before"
	echo "checked $uplink"
}

# service_rules prints whether kube-proxy rejects the API or cluster DNS for lack of
# endpoints, and whether it has no rule at all for the API.
service_rules() {
	rejected=$(nft list map "$family" kube-proxy no-endpoint-services; "${family}tables" -w 2 -S KUBE-SERVICES)
	for service in "$api" ${dns#-}; do
		if echo "$rejected" | grep -qwF -- "$service"; then echo no-endpoints; fi
	done
	served=$(nft list map "$family" kube-proxy service-ips; "${family}tables" -w 2 -t nat -S KUBE-SERVICES)
	# iptables exits with 4 if it could not read the rules.
	[ $? = 4 ] || echo "$rejected $served" | grep -qwF -- "$api" || echo no-rules
}

# unrouted ADDRESS prints whether the route to a pod is missing, or may be overridden. Of
# several routes that block the address, it names the most specific one.
unrouted() {
	routes=$(ip -o route show match "$1")
	if ! echo "$routes" | grep -q '^[0-9]'; then
		echo "route $1"
	else
		blocking=$(echo "$routes" | awk '/^(blackhole|unreachable|prohibit) [0-9]/ {
			bits = split($2, part, "/") > 1 ? part[2] + 0 : 32
			if (bits > longest) { longest = bits; route = $1 " " $2 }
		} END { print route }')
		echo "overridden ${blocking:-$1}"
	fi
}

# dropped_since ip|ip6 COUNTERS compares the counters with an earlier output of drop_counters.
dropped_since() {
	drop_counters "$1" | grep -vxF -- "$2" | sed 's/^[^ ]*/counted/' | head -n 3
	echo "$2" | sed -n 's/^- /uncounted /p' | head -n 3
}

# drop_counters ip|ip6 prints "COUNT TEXT" for each firewall rule and kernel counter of
# dropped packets. COUNT is "-" for a rule without a counter.
drop_counters() {
	family=$1
	for program in "${family}tables-nft" "${family}tables-legacy"; do
		[ "${program#*-}" = nft ] || grep -q . "/proc/net/${family}_tables_names" || continue
		"$program-save" -c | sed -n -E "s/^:([^ ]*) DROP (.*)/\2 $program -P \1 DROP/p; /-j (DROP|REJECT)/s/ / $program /p"
	done
	nft list ruleset | awk -v family="$family" '$1 == "table" { table = $2 " " $3 } $1 == "chain" { chain = $2 }
		/(^|[ \t])(drop|reject)([ ;]|$)/ && chain !~ /^[A-Z]/ && table !~ /kube-proxy/ && (table !~ /^ip6/ || family == "ip6") {
			count = "-"
			if (match($0, /counter packets [0-9]+/)) count = substr($0, RSTART + 16, RLENGTH - 16)
			sub(/counter packets [0-9]+ bytes [0-9]+ /, ""); $1 = $1
			print count, "nftables " table " " chain ": " $0
		}'
	awk '$2 !~ /^[0-9]/ { split($0, names); next }
		{ for (i = 2; i <= NF; i++) if (names[i] ~ /^(InCsumErrors|IPReversePathFilter|FragFails)$/) print $i, "the kernel counter " $1 names[i] }' /proc/net/snmp /proc/net/netstat
}
