# ask_wire runs all network checks in parallel, so it takes as long as the slowest
# check. Each result is one line: "path INDEX RESULT", "neighbor INDEX MAC" (or "-"),
# "duplicate MAC" or "view INDEX WHAT RESULT".
ask_wire() {
	answer wire ok "$(
		for line in $neighbors; do
			neighbor "${line%% *}" "${line#* }" &
		done
		for line in $paths; do
			rest=${line#* }
			path "${line%% *}" "${rest%% *}" "${rest#* }" &
		done
		for line in $pod_views; do
			IFS=' '
			set -- $line
			IFS=$nl
			pod_view "$@" &
		done
		duplicate &
		wait
	)"
}

# whole_ping ADDRESS SIZE COUNT sends packets that must not be fragmented. SIZE is the
# size of the IP packet. A ping that does not support -M fails for every size.
whole_ping() {
	case $1 in
	*:*) headers=48 ;;
	*) headers=28 ;;
	esac
	ping -n -q -M 'do' -c "$3" -i 0.2 -W 1 -s $(($2 - headers)) "$1" >/dev/null 2>&1
}

# path INDEX SIZE ADDRESS checks the path MTU. It retries a large packet, because one
# packet can be lost by chance.
path() {
	if ! has ping; then
		echo "path $1 unknown"
	elif whole_ping "$3" "$2" 1; then
		echo "path $1 fits"
	elif ! whole_ping "$3" 576 1; then
		echo "path $1 silent"
	elif whole_ping "$3" "$2" 3; then
		echo "path $1 fits"
	else
		largest=0
		for size in $(
			for tried in 8950 1500 1492 1480 1460 1450 1440 1420 1400 1380 1350 1300 1280; do
				if [ "$tried" -lt "$2" ]; then whole_ping "$3" "$tried" 1 && echo "$tried" & fi
			done
			wait
		); do
			if [ "$size" -gt "$largest" ]; then largest=$size; fi
		done
		echo "path $1 small $largest"
	fi
}

# neighbor INDEX ADDRESS finds the MAC address of the machine that has ADDRESS on the
# local link. The ping makes the kernel resolve the address, which works even if the
# machine blocks ping. Stale entries in the neighbor cache are ignored.
neighbor() {
	mac=-
	if has ping && [ -z "$(ip -o addr show to "$2" 2>/dev/null)" ]; then
		ping -n -q -c 1 -W 1 "$2" >/dev/null 2>&1
		found=$(ip -o neigh show to "$2" nud reachable 2>/dev/null)
		case $found in
		*" lladdr "*)
			mac=${found#*" lladdr "}
			mac=${mac%% *}
			;;
		esac
	fi
	echo "neighbor $1 $mac"
}

# pod_view INDEX NAMESPACE_NAME API DNS QUESTION ADDRESS... checks connectivity from the
# newest pod of a DaemonSet. It connects to the API server's service address, to the
# cluster DNS (- if there is none), and to the given pod addresses. It also connects to
# the address that follows the pod's own in the sorted DNS response, so the checks of
# all pods form a ring. QUESTION is a DNS query in printf format. A host without such a
# pod, or without bash, nsenter or timeout, reports no results.
pod_view() {
	view=$1 api=$3 dns=$4 question=$5
	echo "view $view"
	find_pod_network "$2" || return 0
	shift 5
	patience=10
	results=$(pod_tests "$@")
	[ -z "$results" ] || echo "$results"
	case $results in *silent* | *small* | *'api refuses'* | *'dns refuses'*) lost_packets "$@" 2>/dev/null | tr -d '\000' | cut -c -200 | sed "s/^/view $view evidence /" ;; esac
}

# find_pod_network NAMESPACE_NAME sets pid to a process in the network namespace of a
# DaemonSet's newest pod. It also fails if the host lacks the programs to connect from there.
find_pod_network() {
	has bash && has nsenter && has timeout || return
	newest=$(
		set +f
		ls -1dt "$pod_logs/$1"-?????_* 2>/dev/null | head -n 1
	)
	[ -n "$newest" ] || return
	pod_uid "$newest"
	own=$(readlink /proc/self/ns/net)
	for path in $(cd "$processes" && set +f && grep -s -l "pod$(echo "$uid" | tr - .)" [0-9]*/cgroup); do
		pid=${path%%/*}
		namespace=$(readlink "$processes/$pid/ns/net") || continue
		if [ "$namespace" != "$own" ]; then return 0; fi
	done
	return 1
}

pod_tests() {
	(
		reply=$(any_endpoint "$api" 443)
		verdict $? "$reply" api
	) &
	(
		pid=$$ # the host itself
		connected "$api" 443 host
	) &
	for peer; do connected "$peer" 9 "$peer" & done
	if [ "$dns" != - ]; then
		if reply=$(any_endpoint "$dns" 53 "$question"); then over_udp; else verdict $? "$reply" dns; fi
		# Extract the addresses from the records of type A and class IN.
		first= next= passed=no
		own=$nl$(sed -n 's/.*|-- //p' "$processes/$pid/net/fib_trie" 2>/dev/null)$nl
		for peer in $(echo "$reply" | tr -s ' \n' '  ' | grep -o ' 0 1 0 1\( [0-9]*\)\{4\} 0 4\( [0-9]*\)\{4\}' | sed 's/.* 0 4 //; s/ /./g' | sort -u); do
			case $own in
			*"$nl$peer$nl"*) passed=yes ;;
			*)
				first=${first:-$peer}
				if [ "$passed" = yes ]; then next=${next:-$peer}; fi
				;;
			esac
		done
		if [ -n "$first" ]; then connected "${next:-$first}" 9 "${next:-$first}"; fi
	fi
	wait
}

# any_endpoint is from_pod for a Service. It repeats a refused connection, because a
# Service keeps a stopped endpoint for a moment.
any_endpoint() {
	for _ in 1 2 3 4 5; do
		said=$(from_pod "$@")
		code=$?
		case $said in *refused*) ;; *) break ;; esac
	done
	echo "$said"
	return "$code"
}

# over_udp prints the result of up to three DNS queries over UDP. Such a query has no
# length prefix, and dd joins the writes of printf.
over_udp() {
	for _ in 1 2 3; do
		said=$(timeout -k 1 $(((patience + 1) / 3)) nsenter -t "$pid" -n bash -c '
			exec 3<>"/dev/udp/$0/$1" && printf "$2" | dd bs=512 iflag=fullblock >&3 && read -r -n 1 <&3
		' "$dns" 53 "${question#????????}" 2>&1)
		code=$?
		if [ "$code" = 0 ]; then break; fi
	done
	verdict "$code" "$said" dns
}

# connected ADDRESS PORT WHAT prints the result of a connection from the pod.
connected() {
	reply=$(from_pod "$1" "$2")
	result=$(verdict $? "$reply" "$3")
	if [ "$2" = 9 ] && [ "${result##* }" = refuses ] && ! full_ping "$1" 1 && pod_ping -c 1 "$1" && ! full_ping "$1" 3; then
		result="view $view $3 small"
	fi
	[ -z "$result" ] || echo "$result"
}

pod_ping() { nsenter -t "$pid" -n ping -n -q -i 0.2 -W 1 "$@" >/dev/null 2>&1; }

# full_ping ADDRESS COUNT sends the largest packets that the pod would send. It reads the
# MTU each time, because path MTU discovery may have lowered it.
full_ping() {
	mtu=$(nsenter -t "$pid" -n sh -c 'ip -o route get "$0"; ip -o link show eth0' "$1" 2>/dev/null)
	case $mtu in *' mtu '[0-9]*) mtu=${mtu#* mtu } ;; *) return 0 ;; esac
	case $1 in *:*) headers=48 ;; *) headers=28 ;; esac
	pod_ping -M 'do' -c "$2" -s $((${mtu%%[!0-9]*} - headers)) "$1"
}

# from_pod ADDRESS PORT [QUESTION] connects from the pod's network namespace. If
# QUESTION is given, it prints the response as decimal byte values.
from_pod() {
	timeout -k 1 "$patience" nsenter -t "$pid" -n bash -c '
		exec 3<>"/dev/tcp/$0/$1" || exit 1
		if [ $# -lt 2 ]; then exit 0; fi
		printf "$2" >&3
		set -- $(dd bs=1 count=2 <&3 2>/dev/null | od -A n -v -t u1)
		if [ $# -ne 2 ]; then exit 1; fi
		head -c $(($1 * 256 + $2)) <&3 | od -A n -v -t u1
	' "$@" 2>&1
}

# verdict STATUS REPLY WHAT classifies a connection attempt. A refused connection proves
# that packets pass in both directions. An unreachable or forbidden address is treated
# like a timeout, although it arrives as fast as a refusal.
verdict() {
	case $1$2 in
	0*) echo "view $view $3 answers" ;;
	*refused*) echo "view $view $3 refuses" ;;
	124* | 137* | *nreachable* | *'o route to host'* | *'connect: Operation not permitted'*) echo "view $view $3 silent" ;;
	esac
}

# duplicate checks whether another machine has this host's address (RFC 5227). It runs
# only before the first installation. Only the arping of iputils and of BusyBox prints
# the expected line. Replies from proxy ARP routers and from the host's own interfaces
# are ignored.
duplicate() {
	if [ -e "$state_path" ] || ! has arping; then return; fi
	case $address in *:*) return ;; esac
	device=$(ip -o -4 addr show to "$address" 2>/dev/null)
	device=${device#*: }
	device=${device%% *}
	if [ -z "$device" ]; then return; fi
	reply=$(arping -D -I "$device" -c 1 -w 1 "$address" 2>/dev/null)
	case $reply in
	*"reply from $address ["*)
		mac=${reply#*"reply from $address ["}
		mac=$(echo "${mac%%]*}" | tr A-F a-f)
		case $(
			ip -o -4 neigh show dev "$device" 2>/dev/null
			ip -o link 2>/dev/null
		) in
		*"$mac"*) ;;
		*) echo "duplicate $mac" ;;
		esac
		;;
	esac
}
