# count GROUP NAME prints a counter of received packets.
count() {
	awk -v group="$1:" -v wanted="$2" '$1 == group { for (i = 2; i <= NF; i++) { if (name[i] == wanted) n = $i; name[i] = $i } } END { print n + 0 }' /proc/net/snmp
}

# filters ADDRESS POD prints 1 if the host itself might drop a packet from POD.
filters() {
	if { nft list ruleset || :; iptables-save || :; iptables-legacy-save || :; } 2>/dev/null | grep -i -w -e drop -e reject >/dev/null ||
		! ip route get "$1" from "$2" iif "$(ip -o addr show to "$1" | awk 'NR == 1 { print $2 }')" >/dev/null; then
		echo 1
	fi
}

# send PACKET... sends IP packets, given in hexadecimal, through a raw socket.
send() {
	perl -e 'socket(S, 2, 3, 255) or die; for (@ARGV) { $p = pack("H*", $_); send(S, $p, 0, pack("S n a4 x8", 2, 0, substr($p, 16, 4))) or die }' "$@" ||
		python3 -B -c 'import socket, sys
for p in map(bytes.fromhex, sys.argv[1:]): socket.socket(2, 3, 255).sendto(p, (socket.inet_ntoa(p[16:20]), 0))' "$@"
}
