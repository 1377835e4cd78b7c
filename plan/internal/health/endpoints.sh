# Connects to Services from a pod, often enough to reach each endpoint. The arguments are the
# pod's NAMESPACE_NAME, then PROTOCOL/ADDRESS/PORT for each Service. For a Service that fails
# four times, the script prints "fails PROTOCOL", and the counters of dropped packets that rose.
find_pod_network "$1" || exit
shift

# The time limit is for each connection, because a node may be far away. The DNS message has
# no question, so the server forwards nothing.
all_answer() {
	nsenter -t "$pid" -n bash -c '
		exec 4< <(for _ in {1..16}; do
			exec 3<>"/dev/$0" || exit
			[[ $0 = tcp/* ]] || { printf "ki\0\0\0\0\0\0\0\0\0\0" >&3 && read -r -n 1 <&3; } || exit
			echo
		done)
		for _ in {1..16}; do read -r -t 3 <&4 || { kill $!; exit 1; }; done
	' "$1"
}

for service; do
	(
		all_answer "$service" && exit
		case $service in *:*) family=ip6 ;; *) family=ip ;; esac
		before=$(drop_counters "$family")
		sleep 1 # a Service keeps a stopped endpoint for a moment
		# A random loss of packets rarely fails every round.
		for _ in 2 3 4; do all_answer "$service" && exit; done
		[ -e "/proc/$pid" ] || exit
		echo "fails ${service%%/*}"
		dropped_since "$family" "$before"
	) &
done
wait
