PATH=$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin
uname -n | record hostname -
ip -o address 2>/dev/null | record output "$addresses"
endpoint=$(sed -n 's|^ *server: https://\([^:/]*\).*|\1|p' "$root/etc/kubernetes/admin.conf" 2>/dev/null | head -n 1)
[ -z "$endpoint" ] || timeout 10 getent ahosts -- "$endpoint" | cut -d ' ' -f 1 | record output "$endpoint_addresses"
uname -m | record output "$machine"
for unit in kubelet containerd etcd; do
	pid=$(systemctl show --property=MainPID --value "$unit.service" 2>/dev/null) || continue
	p=$root/proc/$pid
	[ "${pid:-0}" != 0 ] && [ -e "$p/cmdline" ] || continue
	record args "$unit" <"$p/cmdline"
	record env "$unit" <"$p/environ"
	case $unit in
	etcd) "$p/exe" --version 2>/dev/null | record output "$etcd_version" ;;
	containerd)
		"$p/exe" config default 2>/dev/null | record output "$containerd_defaults"
		config=$(tr '\0' '\n' <"$p/cmdline" | sed -nE '/^--?(c|config)$/{n;p;}; s/^--?(c|config)=//p' | tail -n 1)
		timeout 30 "$p/exe" ${config:+--config "$config"} config dump 2>/dev/null | record output "$containerd_dump"
		grep -s '^Limit[A-Z]*=' "$root$(systemctl show --property=FragmentPath --value containerd.service)" | while read -r limit; do
			grep -qs "^${limit%%=*}=" "$root"/etc/systemd/system/containerd.service.d/*.conf || printf '%s\n' "$limit"
		done | record output "$containerd_limit"
		runc --version 2>/dev/null | record output "$runc_version" ;;
	esac
done
"$root/opt/cni/bin/bridge" </dev/null 2>&1 | record output "$cni_version"
for comm in $(grep -lsE '^(kube-apiserver|kube-controller|kube-scheduler|etcd)$' "$root"/proc/[0-9]*/comm); do
	cat "${comm%/comm}/cmdline" 2>/dev/null | record command -
done
