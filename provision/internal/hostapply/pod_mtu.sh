# "12: veth1@if2: <...": the port's number and name.
ports=$(ip -o link show master "$bridge" | sed -n 's/^\([0-9]*\): \([^@:]*\).*/\1 \2/p')
while read -r _ port; do
	# Ignore a port whose pod has been deleted in the meantime.
	[ -z "$port" ] || ip link set dev "$port" mtu "$mtu" || ! ip link show dev "$port" >/dev/null 2>&1
done <<END
$ports
END
for space in /run/netns/*; do
	[ -e "$space" ] || continue
	space=${space##*/}
	# "2: eth0@if12: <...": the port at the other end is number 12.
	peer=$(ip -n "$space" -o link show dev eth0 2>/dev/null | sed -n 's/^[0-9]*: eth0@if\([0-9]*\):.*/\1/p')
	[ -n "$peer" ] || continue
	case "
$ports" in
*"
$peer "*) ip -n "$space" link set dev eth0 mtu "$mtu" || ! ip -n "$space" link show dev eth0 >/dev/null 2>&1 ;;
	esac
done
ip link set dev "$bridge" mtu "$mtu"
