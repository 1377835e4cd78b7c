# Usage: sh check-kube-vip.sh [HOST PORT]
#
# Waits until kube-vip runs with the controller manager's kubeconfig, and the cluster endpoint accepts
# connections. Both must hold for longer than kube-vip's default lease of 15 seconds.

# Only kube-vip mounts that kubeconfig at another path.
runs() {
	grep -hs /controller-manager.conf /proc/[0-9]*/mountinfo | cut -d ' ' -f 5 | grep -qv controller-manager.conf
}

healthy=0 tries=0
while [ "$tries" -lt 120 ]; do
	healthy=$((healthy + 1)) tries=$((tries + 1))
	if ! runs; then
		healthy=0 cause='kube-vip does not keep running'
	elif [ $# -gt 0 ] && ! timeout 1 bash -c ': <"/dev/tcp/$1/$2"' bash "$@" 2>/dev/null; then
		healthy=0 cause="the cluster endpoint $1 does not answer on port $2"
	fi
	[ "$healthy" -le 20 ] || exit 0
	sleep 1
done
echo "$cause. See kube-vip's log in /var/log/pods. During a takeover, 'kinstall import -rollback' restores its manifest." >&2
exit 1
