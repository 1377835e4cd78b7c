#!/bin/sh
# Written by kinstall, for keepalived.
#   interface  writes down which interface has this host's address
#   test       asks keepalived whether it would take its configuration
#   answers    exits with 0 while the load balancer on this host takes connections
set -eu

interface() {
	# "2: eth0    inet 10.88.0.11/24 …"
	name=$(ip -o addr show to 192.168.10.8 | sed -n '1s/^[0-9]*: *\([^ @]*\).*/\1/p')
	if [ -z "$name" ]; then
		echo "no interface has the address "192.168.10.8 >&2
		exit 1
	fi
	printf 'interface %s\n' "$name" >/run/keepalived-kinstall.conf
	# A new file gets the SELinux label of /run, which keepalived may not read.
	if command -v selinuxenabled >/dev/null && selinuxenabled; then restorecon /run/keepalived-kinstall.conf >/dev/null 2>&1 || true; fi
}

case ${1-} in
interface) interface ;;
test)
	interface
	exec keepalived --config-test --log-console
	;;
answers) # the status 504 means that this host is isolated
	exec timeout 3 bash -c 'exec 3<>/dev/tcp/127.0.0.2/8443 && printf "GET /healthz HTTP/1.0\r\n\r\n" >&3 && read -r _ status _ <&3 && [ "$status" != 504 ]'
	;;
*)
	echo "usage: $0 interface|test|answers" >&2
	exit 64
	;;
esac
