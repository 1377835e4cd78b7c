package e2e

import (
	"strings"
	"testing"
	"time"
)

// stateWorld boots two machines: emei is a control-plane node with the load balancer, and huashan
// is a worker. The tests add leftovers from earlier use.
func stateWorld(t *testing.T, balancer string) *world {
	t.Helper()
	partOf(t, "states")
	w := newWorld(t, "e2e-state-packages", kubernetes("state-packages")...)
	if balancer != "nginx" {
		w.edit(t, `load_balancer "nginx"`, `load_balancer "`+balancer+`"`)
	}
	return w
}

func nodesReady(t *testing.T, w *world) {
	t.Helper()
	eventually(t, time.Minute, "both nodes are ready", func() string {
		if r := w.kubectl(t, "get", "nodes", "--no-headers"); strings.Count(r.stdout, " Ready ") != 2 {
			return r.String()
		}
		return ""
	})
}

// TestStatePackages installs a cluster on hosts that have these problems:
//   - an unavailable package repository
//   - a running apt process
//   - an interrupted dpkg run
//   - IPv6 disabled, which affects nginx
//   - a default proxy for services
//   - a swap unit
func TestStatePackages(t *testing.T) {
	w := stateWorld(t, "nginx")
	for _, host := range []string{"emei", "huashan"} {
		w.ssh(t, host, `set -e
echo 'deb file:/srv/gone ./' >/etc/apt/sources.list.d/kubernetes.list
rm -rf /var/lib/apt/lists/*
touch /var/lib/dpkg/updates/0001
mkdir -p /etc/systemd/system.conf.d /etc/systemd/system/nginx.service.d
printf '[Manager]\nDefaultEnvironment="HTTPS_PROXY=http://10.88.0.1:3128"\n' >/etc/systemd/system.conf.d/proxy.conf
printf '[Service]\nRestrictAddressFamilies=AF_UNIX AF_INET AF_NETLINK\n' >/etc/systemd/system/nginx.service.d/no-ipv6.conf
printf '[Swap]\nWhat=/var/missing\n[Install]\nWantedBy=swap.target\n' >/etc/systemd/system/var-missing.swap
systemctl daemon-reload
systemctl enable --quiet var-missing.swap`)
	}
	if plan := w.run(t, "plan", w.inventory); !strings.Contains(plan.stdout, "var-missing.swap turns swap on") || !strings.Contains(plan.stdout, "/etc/nginx/sites-enabled/default") {
		t.Errorf("the plan does not say what becomes of swap and of nginx' own site: %s", plan)
	}
	// Simulate a slow `apt-get update` that holds the lock of the package lists. kinstall must wait
	// for that lock on emei, because emei lacks some packages.
	w.ssh(t, "emei", `systemd-run --quiet --unit=own-update apt-get update -o 'APT::Update::Pre-Invoke::=sleep 90'
until [ -e /var/lib/apt/lists/lock ]; do sleep 0.1; done`)
	// Pass -verbose to see the message about waiting. Without it, a first installation shows only
	// the step that has been running longest.
	if r := w.apply(t, "-verbose"); !strings.Contains(r.stdout+r.stderr, "waiting for apt-get (PID ") {
		t.Errorf("nobody is told who has the lock: %s", r)
	}
	nodesReady(t, w)
	w.unchanged(t)
	w.ssh(t, "emei", "test ! -e /usr/sbin/policy-rc.d && test ! -e /etc/nginx/sites-enabled/default && systemctl is-active nginx")
	for host, units := range map[string]string{"emei": "etcd kubelet kube-proxy", "huashan": "kubelet kube-proxy"} {
		w.ssh(t, host, "for unit in "+units+`; do
	if tr '\0' '\n' <"/proc/$(systemctl show -p MainPID --value $unit)/environ" | grep -i _proxy=; then exit 1; fi
done
systemctl start var-missing.swap # systemd skips it: there is nothing that could be used
systemctl show -p ConditionResult --value var-missing.swap | grep -x no`)
	}
}

// TestStateBalancerOfOnesOwn uses a host where the user has already configured HAProxy. The plan
// must detect a port conflict between the user's configuration and kinstall's.
func TestStateBalancerOfOnesOwn(t *testing.T) {
	w := stateWorld(t, "haproxy")
	w.ssh(t, "emei", `set -e
apt-get -qq -y install --no-install-recommends haproxy >/dev/null 2>&1
printf 'listen own\n\tbind :8443\n\tmode tcp\n\tserver own 127.0.0.1:22\n' >>/etc/haproxy/haproxy.cfg
systemctl restart haproxy`)
	plan := w.run(t, "plan", w.inventory)
	said := strings.Join(strings.Fields(plan.stdout), " ")
	if !strings.Contains(said, "is taken by haproxy") || !strings.Contains(said, "grep -rnw 8443 /etc/haproxy") {
		t.Fatalf("the plan does not say where the port is taken: %s", plan)
	}
	w.ssh(t, "emei", "sed -i 's/:8443/:8444/' /etc/haproxy/haproxy.cfg && systemctl restart haproxy")
	w.apply(t)
	nodesReady(t, w)
	w.ssh(t, "emei", "ss -Hltn 'sport = :8444' | grep -q .") // the user's listener still works
}
