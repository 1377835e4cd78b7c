# Succeeds if a member has passed a check of the etcd proxy. A ready API server proves less,
# because the proxy keeps forwarding if its own checks are broken. A reload rewrites the
# certificate, so an older process is the one from before the reload.
answer=$(echo 'show info; show stat' | timeout 5 socat -t 5 - /run/kinstall-etcd-proxy/admin.sock)
age=$(($(date +%s) - $(stat -c %Y /etc/haproxy/kinstall-etcd-client.pem)))
uptime=$(echo "$answer" | sed -n 's/^Uptime_sec: //p')
if [ "$age" -ge 0 ] && [ "$age" -lt 5 ] && [ "$uptime" -gt $((age + 1)) ]; then
	echo "the proxy has not reloaded yet" >&2
	exit 1
fi
if ! echo "$answer" | grep -q '^kinstall-check-.*L7OK,'; then
	echo "no member passes the proxy's health check; see journalctl -u kinstall-etcd-proxy" >&2
	exit 1
fi
