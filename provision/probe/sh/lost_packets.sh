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
	{ iptables -w 2 -t nat -S KUBE-SERVICES; nft list map ip kube-proxy service-ips; } | grep -qwF -- "$api" || echo no-rules
	for peer in $lost; do
		case $(ip -o route get fibmatch "$peer") in '' | default*) echo "route $peer" ;; esac
		if pod_ping -c 2 "$peer"; then echo "ping $peer"; fi
	done
	if ethtool -i "$uplink" | grep -qx 'driver: vmxnet3'; then
		for device in $tunnels; do
			if ethtool -k "$device" | grep -q 'tx-checksum-ip-generic: on'; then echo "offload $device"; fi
		done
	fi
	before=$(drop_counters)
	patience=2
	pod_tests "$@" >/dev/null
	drop_counters | grep -vxF -- "$before" | sed 's/^[^ ]*/counted/' | head -n 3
	echo "$before" | sed -n 's/^- /uncounted /p' | head -n 3
	echo "checked $uplink"
}

# drop_counters prints "COUNT TEXT" for each firewall rule and kernel counter of dropped
# packets. COUNT is "-" for a rule without a counter.
drop_counters() {
	for program in iptables-nft iptables-legacy; do
		[ "$program" = iptables-nft ] || grep -q . /proc/net/ip_tables_names || continue
		"$program-save" -c | sed -n -E "s/^:([^ ]*) DROP (.*)/\2 $program -P \1 DROP/p; /-j (DROP|REJECT)/s/ / $program /p"
	done
	nft list ruleset | awk '$1 == "table" { table = $2 " " $3 } $1 == "chain" { chain = $2 }
		/(^|[ \t])(drop|reject)([ ;]|$)/ && chain !~ /^[A-Z]/ && table !~ /kube-proxy|^ip6/ {
			count = "-"
			if (match($0, /counter packets [0-9]+/)) count = substr($0, RSTART + 16, RLENGTH - 16)
			sub(/counter packets [0-9]+ bytes [0-9]+ /, ""); $1 = $1
			print count, "nftables " table " " chain ": " $0
		}'
	awk '$2 !~ /^[0-9]/ { split($0, names); next }
		{ for (i = 2; i <= NF; i++) if (names[i] ~ /^(InCsumErrors|IPReversePathFilter|FragFails)$/) print $i, "the kernel counter " $1 names[i] }' /proc/net/snmp /proc/net/netstat
}
