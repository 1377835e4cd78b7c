# shellcheck shell=sh disable=SC2153
# Supervises one virtual machine: creates its tap devices, runs QEMU, and ends
# with it. TERM presses the power button. The arguments are QEMU's command line.
# DIR, CGROUPS, LAB_NS, BRIDGE, VETH, BRIDGE1 and VETH1 are as in machine.sh.
set -u

echo "$$ $(sed 's/.*) //' "/proc/$$/stat" | cut -d' ' -f20)" >"$DIR/pid.new" && mv "$DIR/pid.new" "$DIR/pid" || exit 1

tap() {
	ip -n "$LAB_NS" tuntap add "$1" mode tap && ip -n "$LAB_NS" link set "$1" master "$2"
}
tap "$VETH" "$BRIDGE" || exit 1
if [ -n "${VETH1-}" ]; then
	tap "$VETH1" "$BRIDGE1" && ip -n "$LAB_NS" link set "$VETH1" up || exit 1
fi

# QEMU reads monitor commands from a named pipe.
rm -f "$DIR/monitor"
mkfifo -m 600 "$DIR/monitor" || exit 1
exec 3<>"$DIR/monitor"
trap 'echo system_powerdown >&3' TERM

if [ -e "$DIR/cut" ]; then
	echo 'set_link eth0 off' >&3
else
	ip -n "$LAB_NS" link set "$VETH" up || exit 1
fi

: >"$DIR/booted"
(
	trap - TERM
	for cgroup in $CGROUPS; do
		echo 0 >"$cgroup/cgroup.procs" || exit 1
	done
	exec nsenter --net="/run/netns/$LAB_NS" "$@" <&3 >/dev/null
) &
qemu=$!
while kill -0 "$qemu" 2>/dev/null; do # a trap interrupts wait
	wait "$qemu"
done
