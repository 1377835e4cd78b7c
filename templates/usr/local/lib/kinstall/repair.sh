#!/bin/sh
# Written by kinstall. Sets again what something has removed from this host: the
# cluster's lines in /etc/hosts, parameters of the kernel, and the pod network's routes
# and firewall rules.
# Run at boot before the kubelet, and each minute by kinstall-repair.timer. It says
# what it has set, and nothing where all is there.
set -u
{{template "lock-host"}}

# Don't interfere with an apply, or with a change that the host may still roll back.
lock_host || exit 0
for change in /var/lib/kinstall/revert/*/armed /var/lib/kinstall/revert/*/reverting; do
	if [ -e "$change" ]; then exit 0; fi
done

names() {
	hosts=/etc/hosts newline='
'
	if [ -e "$hosts" ]; then found=$(cat "$hosts"); else found=; fi
	wanted=$(cat /etc/kinstall/hosts) || return
	case $newline$found$newline in
	*"$newline$wanted$newline"*) return ;;
	esac
	begin=${wanted%%"$newline"*} end=${wanted##*"$newline"}
	case $found in
	*"$begin$newline"*"$newline$end"*) text=${found%%"$begin"*}$wanted${found#*"$end"} ;;
	*"$begin"* | *"$end"*)
		echo "$hosts: one of the lines \"$begin\" and \"$end\" is missing; remove the other one" >&2
		return 1
		;;
	*) text=${found:+$found$newline}$wanted ;;
	esac
	umask 022
	rm -f -- "$hosts.kinstall"
	if [ -e "$hosts" ]; then cp -p -- "$hosts" "$hosts.kinstall"; fi # its owner and mode
	printf '%s\n' "$text" >"$hosts.kinstall" && sync -d -- "$hosts.kinstall" && mv -fT -- "$hosts.kinstall" "$hosts" || return
	if command -v selinuxenabled >/dev/null && selinuxenabled; then restorecon "$hosts"; fi
	echo "set again: the names of the cluster's hosts in $hosts"
}

# parameters looks for those of the kernel that others have set otherwise: at boot, or by
# loading their own files again.
parameters() {
	file=/etc/sysctl.d/99-kinstall.conf
	if [ ! -e "$file" ] || ! command -v sysctl >/dev/null; then return; fi
	while read -r key _ wanted; do
		case $key in '#'*) continue ;; esac
		found=$(sysctl -n "$key" 2>/dev/null | tr '\t' ' ')
		if [ "$found" = "$wanted" ]; then continue; fi
		if sysctl -q -w "$key=$wanted"; then echo "set again: $key = $wanted, which was $found"; else failed=1; fi
	done <"$file"
}

failed=0
network=/usr/local/lib/kinstall/network.sh
# This shell keeps the lock. SELinux would log a denial for each ip or iptables that inherited it.
{
	parameters
	names || failed=1
	if [ -x "$network" ]; then "$network" || failed=1; fi
{{- range .Redirects}}
	set --{{range .Rule}} {{sh .}}{{end}}
	if ! {{.Program}} -w -t nat -C {{sh .Chain}} "$@" 2>/dev/null; then
		{{.Program}} -w -t nat -I {{sh .Chain}} 1 "$@" && echo "set again: the rule nat/"{{sh .Chain}} "$*" || failed=1
	fi
{{- end}}
} 8>&-
exit $failed
