# Functions that read the network configuration, for the snapshot and for the rollback.

# routes FAMILY prints the routes of all tables, one per line, in the syntax of "ip
# route replace". It omits the local table, which the kernel derives from the addresses,
# and transient attributes such as expires and linkdown.
routes() {
	ip -o "-$1" route show table all 2>/dev/null | sed -e '/ table local/d' -e 's/\\/ /g' \
		-e 's/ expires [^ ]*//' -e 's/ error -*[0-9]*//' -e 's/ linkdown//g' -e 's/ dead//g' -e 's/ [a-z_]*offload[a-z_]*//g' \
		-e 's/[[:space:]][[:space:]]*/ /g' -e 's/ $//'
}

# rules FAMILY prints the policy routing rules as "PREFERENCE: WORDS".
rules() { ip "-$1" rule show 2>/dev/null | sed -e 's/[[:space:]][[:space:]]*/ /g' -e 's/ $//'; }

# addresses FAMILY prints "DEVICE ADDRESS/LENGTH [brd BROADCAST]". It omits link-local
# and dynamic IPv6 addresses, which the kernel configures automatically.
addresses() {
	ip -o "-$1" addr show 2>/dev/null | sed -e '/ scope link/d' -e '/ inet6 .* dynamic/d' \
		-e 's/^[0-9]*: *\([^ ]*\) *inet6* \([^ ]*\)\( brd [^ ]*\)\{0,1\} .*/\1 \2\3/'
}

# links prints the names of interfaces that are up.
links() { ip -o link show up 2>/dev/null | sed -e 's/^[0-9]*: *\([^:@ ]*\)[:@].*/\1/'; }

# interfaces prints the names of all interfaces.
interfaces() { ip -o link show 2>/dev/null | sed -e 's/^[0-9]*: *\([^:@ ]*\)[:@].*/\1/'; }

# ports prints "BRIDGE" for each Open vSwitch bridge, and "BRIDGE PORT" for each port.
ports() {
	command -v ovs-vsctl >/dev/null || return 0
	ovs-vsctl --timeout=5 list-br 2>/dev/null | while read -r bridge; do
		echo "$bridge"
		ovs-vsctl --timeout=5 list-ports "$bridge" 2>/dev/null | sed -e "s/^/$bridge /"
	done
}

# network DIRECTORY saves the output of the functions above in the directory.
network() {
	for family in 4 6; do
		routes "$family" >"$1/routes.$family"
		rules "$family" >"$1/rules.$family"
		addresses "$family" >"$1/addresses.$family"
	done
	links >"$1/links"
	interfaces >"$1/interfaces"
	ports >"$1/ports"
}
