package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// disturbance is an event that can remove some of kinstall's settings from a host, such as a
// firewall restart.
type disturbance struct {
	name  string
	does  string // shell script to run on the host
	again string // the message that the host's repair service must log; "" if no setting is lost
}

// networkd is a script that lets systemd-networkd manage the machine's interface, with the current
// address. The script fakes the udev data that systemd-networkd needs, because lab machines have no
// udev.
const networkd = `address=$(ip -o -4 addr show dev eth0 scope global | tr -s ' ' | cut -d ' ' -f 4)
gateway=$(ip -4 route show default | cut -d ' ' -f 3)
mkdir -p /etc/systemd/network /etc/systemd/system/systemd-networkd.service.d
printf '[Match]\nName=eth0\n\n[Network]\nAddress=%s\nGateway=%s\nIPv6AcceptRA=no\n' "$address" "$gateway" >/etc/systemd/network/20-eth0.network
# Images of clouds have a file that matches whatever there is.
printf '[Match]\nType=ether\n\n[Network]\nDHCP=yes\n' >/etc/systemd/network/90-all.network
cat >/usr/local/sbin/own-udev <<'END'
#!/bin/sh
mkdir -p /run/udev/data /run/own-sysfs
[ -e /run/own-sysfs/class ] || mount -t sysfs sysfs /run/own-sysfs
for link in /run/own-sysfs/class/net/*/ifindex; do echo I:1 >"/run/udev/data/n$(cat "$link")"; done
END
chmod 755 /usr/local/sbin/own-udev
cat >/etc/systemd/system/own-udev.service <<'END'
[Unit]
DefaultDependencies=no
After=local-fs.target
Before=systemd-networkd.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/local/sbin/own-udev

[Install]
WantedBy=systemd-networkd.service
END
printf '[Service]\nBindPaths=/run/own-sysfs:/sys\nProtectControlGroups=no\nProtectKernelTunables=no\n' >/etc/systemd/system/systemd-networkd.service.d/lab.conf
systemctl daemon-reload
systemctl enable --quiet --now own-udev.service
systemctl enable --quiet systemd-networkd.service
systemctl restart systemd-networkd.service
`

// networkManager is a script that moves the interface from systemd-networkd to NetworkManager. It
// keeps the current address and the fake udev data.
const networkManager = `set -e
apt-get -qq update
apt-get -qq -y install --no-install-recommends network-manager >/dev/null 2>&1
systemctl disable --quiet --now systemd-networkd.socket systemd-networkd.service
address=$(ip -o -4 addr show dev eth0 scope global | tr -s ' ' | cut -d ' ' -f 4)
gateway=$(ip -4 route show default | cut -d ' ' -f 3)
(umask 077; printf '[connection]\nid=eth0\ntype=ethernet\ninterface-name=eth0\n\n[ipv4]\nmethod=manual\naddress1=%s,%s\n\n[ipv6]\nmethod=disabled\n' \
	"$address" "$gateway" >/etc/NetworkManager/system-connections/eth0.nmconnection)
printf '[device]\nmatch-device=interface-name:eth0\nmanaged=1\n' >/etc/NetworkManager/conf.d/eth0.conf
mkdir -p /etc/systemd/system/NetworkManager.service.d
printf '[Unit]\nWants=own-udev.service\nAfter=own-udev.service\n[Service]\nBindPaths=/run/own-sysfs:/sys\nProtectControlGroups=no\nProtectKernelTunables=no\n' >/etc/systemd/system/NetworkManager.service.d/lab.conf
systemctl daemon-reload
systemctl restart own-udev.service NetworkManager.service
nmcli --wait 30 connection up eth0
`

// cloudHosts is a script that installs a unit that rewrites /etc/hosts at each boot, like
// cloud-init's manage_etc_hosts.
const cloudHosts = `cat >/etc/systemd/system/cloud-hosts.service <<'END'
[Unit]
Before=network-online.target

[Service]
Type=oneshot
ExecStart=/bin/sh -c 'printf "127.0.0.1 localhost\n127.0.1.1 %%s\n" "$(uname -n)" >/etc/hosts'

[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload
systemctl enable --quiet --now cloud-hosts.service
`

// firewall is a script that installs a host firewall, which allows the ports in
// docs/guides/networks.md. Like Debian's /etc/nftables.conf, the firewall flushes all rules when it
// restarts.
const firewall = `cat >/etc/nftables.conf <<'END'
#!/usr/sbin/nft -f
flush ruleset
table inet hostfw {
	chain input {
		type filter hook input priority 0; policy drop;
		ct state established,related accept
		iif "lo" accept
		iifname "cni0" accept
		meta l4proto { icmp, ipv6-icmp } accept
		tcp dport { 22, 2379, 2380, 6443, 8443, 10250 } accept
	}
}
END
systemctl enable --quiet nftables.service
systemctl restart nftables.service
`

func disturbances() []disturbance {
	const routes, rules, names = "set again: the route 10.244.", "set again: the rule nat/POSTROUTING", "set again: the names"
	return []disturbance{
		{"cloud-init writes /etc/hosts", cloudHosts, names},
		{"systemd-networkd takes the interface and is restarted", networkd + "systemctl restart systemd-networkd.service", ""},
		{"systemd-networkd removes the routes of others", `mv /etc/systemd/networkd.conf.d/kinstall.conf /root/
systemctl restart systemd-networkd.service
mv /root/kinstall.conf /etc/systemd/networkd.conf.d/`, routes},
		{"NetworkManager takes the interface", networkManager, routes},
		{"a script flushes the firewall", "iptables -F; iptables -t nat -F", rules},
		{"the firewall is restarted", firewall, rules},
	}
}

// staysWorkload is a manifest that runs an HTTP server pod on each node. The pod is reachable
// through a Service and through a host port.
var staysWorkload = `
apiVersion: v1
kind: Service
metadata: {name: stays}
spec:
  selector: {app: stays}
  ports: [{port: 80, targetPort: 8080}]
---
` + onEachNode("stays", `[sh, -c, "trap 'exit 0' TERM; mkdir -p /www && hostname >/www/index.html && httpd -f -p 8080 -h /www & wait"]`) + `        ports: [{containerPort: 8080, hostPort: 8088}]
`

// missingFor checks pod connectivity in a cluster of two nodes. It describes the first failure, or
// returns "" if there is none. Each pod must reach the other pod, the Service by name, the API
// server and the other node's host port.
func (w *world) missingFor(t *testing.T, nodes map[string]string) string {
	t.Helper()
	pods := podsByNode(t, w, "stays")
	for node, address := range nodes {
		for other, theirs := range nodes {
			if other == node {
				continue
			}
			r := w.kubectl(t, "--request-timeout=20s", "exec", pods[node].name, "--", "sh", "-c", fmt.Sprintf(
				"fetch http://%s:8080 && fetch http://stays.default.svc.cluster.local && nc -w 2 10.96.0.1 443 </dev/null && fetch http://%s:8088", pods[other].ip, theirs))
			if r.code != 0 {
				return fmt.Sprintf("from a pod on %s (%s): %s", node, address, r)
			}
		}
	}
	return ""
}

// The method `repaired` returns the log of a host's repair service since the given time.
func (w *world) repaired(t *testing.T, host, since string) string {
	t.Helper()
	return w.ssh(t, host, fmt.Sprintf("journalctl --quiet --no-pager -o cat --since %q -u kinstall-repair.service", since))
}

// setAgain waits until the log of the host's repair service contains the given text. An empty text
// matches at once.
func (w *world) setAgain(t *testing.T, host, since, what string) {
	t.Helper()
	eventually(t, 80*time.Second, "the host says what it has set again", func() string {
		if got := w.repaired(t, host, since); !strings.Contains(got, what) {
			return "it says: " + got
		}
		return ""
	})
}

// TestStateStays removes kinstall's settings from a host in several commonly reported ways. The
// host must repair itself within a minute without an apply, and also after the next boot.
func TestStateStays(t *testing.T) {
	partOf(t, "states")
	w := newWorld(t, "e2e-stays", kubernetes("hosts")...)
	s := &hostsStory{world: w, blocks: map[string]string{}}
	for _, host := range []string{"wudang", "emei", "hengshan"} {
		s.remove(t, host)
	}
	w.apply(t)
	w.create(t, staysWorkload)
	nodes := map[string]string{"shaolin": "10.88.0.11", "huashan": "10.88.0.14"}
	whole := func(t *testing.T, limit time.Duration, when string) {
		t.Helper()
		took := eventually(t, limit, "all that pods ask for "+when, func() string { return w.missingFor(t, nodes) })
		t.Logf("whole %s after %s", when, took.Round(100*time.Millisecond))
		w.settles(t, 3*time.Minute, when)
	}
	whole(t, 2*time.Minute, "at first")

	for _, d := range disturbances() {
		t.Run(d.name, func(t *testing.T) {
			since := w.now(t, "huashan")
			w.ssh(t, "huashan", d.does)
			w.setAgain(t, "huashan", since, d.again)
			whole(t, 2*time.Minute, "afterwards")
			if got := w.repaired(t, "huashan", since); d.again == "" && got != "" {
				t.Errorf("something was lost: %s", got)
			}
			if err := w.lab.Reboot(t.Context(), "huashan"); err != nil {
				t.Fatal(err)
			}
			whole(t, 3*time.Minute, "after a reboot")
		})
	}
}
