# try SECONDS ADDRESS,PORT... prints the ports that accept a connection, or that TCP refuses.
if perl -MSocket -e 1 2>/dev/null; then
	# A firewall's REJECT refuses with ICMP, which Linux puts into the socket's error queue.
	try() {
		perl -e 'use Socket qw(:DEFAULT inet_pton pack_sockaddr_in6);
		($seconds, $ip_recverr, $ipv6_recverr, $msg_errqueue) = (shift, 11, 25, 0x2000);
		for (@ARGV) {
			next if fork;
			alarm $seconds;
			($host, $port) = split /,/;
			($family, $level, $option, $pack) = $host =~ /:/ ? (AF_INET6, 41, $ipv6_recverr, \&pack_sockaddr_in6) : (AF_INET, 0, $ip_recverr, \&pack_sockaddr_in);
			socket(S, $family, SOCK_STREAM, 0) and setsockopt(S, $level, $option, 1);
			print "$_\n" if connect(S, $pack->($port, inet_pton($family, $host))) or $! =~ /refused/ and not defined recv(S, $error, 1, $msg_errqueue);
			exit;
		}
		1 while wait > 0' "$@"
	}
elif has bash && has timeout; then
	try() {
		timeout "$1" bash -c 'shift
		for at; do
			(
				said=$({ : <>"/dev/tcp/${at%,*}/${at#*,}"; } 2>&1) || [[ $said == *refused* ]] && echo "$at"
			) &
		done
		wait' - "$@"
	}
else
	exit
fi
echo tried
answered=" $(try 3 "$@" | tr '\n' ' ')"
for at; do
	shift
	case $answered in
	*" $at "*) echo "$at" ;;
	*) set -- "$@" "$at" ;;
	esac
done
if [ "$#" -gt 0 ]; then try 5 "$@"; fi # a busy host takes its time
