#!/bin/sh
# Written by kinstall, for keepalived.
#   interface  writes down which interface has this host's address
#   test       asks keepalived whether it would take its configuration
#   answers    exits with 0 while the load balancer on this host takes connections
set -eu

interface() {
	# "2: eth0    inet 10.88.0.11/24 …"
	name=$(ip -o addr show to {{sh .Own}} | sed -n '1s/^[0-9]*: *\([^ @]*\).*/\1/p')
	if [ -z "$name" ]; then
		echo "no interface has the address "{{sh .Own}} >&2
		exit 1
	fi
	printf 'interface %s\n' "$name" >{{sh .InterfaceFile}}
	# A new file gets the SELinux label of /run, which keepalived may not read.
	if command -v selinuxenabled >/dev/null && selinuxenabled; then restorecon {{sh .InterfaceFile}} >/dev/null 2>&1 || true; fi
}

case ${1-} in
{{- if .Rules}}
interface)
	interface
{{- range .Rules}}
	set -- {{sh .Chain}}{{range .Rule}} {{sh .}}{{end}}
	{{.Program}} -w -t nat -C "$@" 2>/dev/null || {{.Program}} -w -t nat -I "$@" || echo "port 6443 is not redirected" >&2
{{- end}}
	;;
{{- else}}
interface) interface ;;
{{- end}}
test)
	interface
	exec keepalived --config-test --log-console
	;;
{{- if .HAProxy}}
answers) # the status 504 means that this host is isolated
	exec timeout 3 bash -c 'exec 3<>/dev/tcp/{{.StateAddress}}/{{.Port}} && printf "GET /healthz HTTP/1.0\r\n\r\n" >&3 && read -r _ status _ <&3 && [ "$status" != 504 ]'
	;;
{{- else}}
answers) exec timeout 3 bash -c ': </dev/tcp/127.0.0.1/{{.Port}}' ;;
{{- end}}
*)
	echo "usage: $0 interface|test|answers" >&2
	exit 64
	;;
esac
