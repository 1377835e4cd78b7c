# Find the running pod's cgroup, which is the parent of its container's cgroup.
pod=
for old in $(pidof "$pod_name" 2>/dev/null || true); do
	if [ -n "$pod" ] || ! [ -r "$system"/proc/"$old"/cgroup ]; then continue; fi
	while IFS=: read -r _ controllers cgroup; do
		case $cgroup in *kubepods*/*) ;; *) continue ;; esac
		for logs in "$system"/var/log/pods/*_"$pod_name"-*_*; do
			# The cgroup's name ends with the pod UID (cgroupfs driver), or with UID.slice (systemd driver).
			case ${cgroup%/*}/ in *pod"${logs##*_}"/ | *pod"${logs##*_}".slice/) ;; *) continue ;; esac
			for at in "$controllers" "${controllers#name=}" ''; do
				if [ -z "$pod" ] && [ -d "$system/sys/fs/cgroup/$at${cgroup%/*}" ]; then pod=$system/sys/fs/cgroup/$at${cgroup%/*}; fi
			done
		done
	done < "$system"/proc/"$old"/cgroup
done
