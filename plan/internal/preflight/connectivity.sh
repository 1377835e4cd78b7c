has bash && has timeout || exit
echo tried
try() { # SECONDS ADDRESS,PORT...: prints those that answer
	timeout "$1" bash -c 'shift
	for at; do
		(
			said=$({ : <>"/dev/tcp/${at%,*}/${at#*,}"; } 2>&1) || [[ $said == *refused* ]] && echo "$at"
		) &
	done
	wait' - "$@"
}
icmp_errors() {
	cat /proc/net/snmp /proc/net/snmp6 2>/dev/null |
		awk '$1 == "Icmp6InDestUnreachs" { n += $2 } $1 == "Icmp:" { for (i = 2; i <= NF; i++) { if (name[i] == "InDestUnreachs") n += $i; name[i] = $i } } END { print n + 0 }'
}
# rejected ADDRESS,PORT succeeds if ICMP refuses each connection, as a firewall does. A
# closed port refuses with TCP.
rejected() {
	for _ in 1 2; do
		errors=$(icmp_errors)
		try 3 "$1" >/dev/null
		[ "$(icmp_errors)" != "$errors" ] || return 1
	done
}
errors=$(icmp_errors)
answered=" $(try 3 "$@" | tr '\n' ' ')"
silent=
for at; do
	case $answered in *" $at "*) ;; *) silent="$silent $at" ;; esac
done
# shellcheck disable=SC2086 # one argument for each port
if [ -n "$silent" ]; then answered="$answered$(try 5 $silent | tr '\n' ' ')"; fi # a busy host takes its time
# Linux sends one ICMP error per second, so only the first rejected ports are found. On an
# installed host, the pods' traffic raises the counter too.
left=4
if installed || [ "$(icmp_errors)" = "$errors" ]; then left=0; fi
for at; do
	case $answered in *" $at "*) ;; *) continue ;; esac
	if [ "$left" -gt 0 ] && rejected "$at"; then left=$((left - 1)); else echo "$at"; fi
done
