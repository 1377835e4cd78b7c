package convert

import (
	"bytes"
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
)

func etcdURL(address netip.Addr, port uint16) string {
	return "https://" + netip.AddrPortFrom(address, port).String()
}

func (c *converter) etcd() {
	members := c.members
	for _, n := range c.masters {
		var known []string
		if n.pods[etcd] != nil {
			known = []string{"https://127.0.0.1:2379", "https://[::1]:2379", "https://localhost:2379"}
		}
		for _, m := range members {
			known = append(known, etcdURL(m.address, 2379))
		}
		for server := range strings.SplitSeq(n.pods[apiServer].flags["etcd-servers"], ",") {
			if !slices.Contains(known, server) {
				c.refuse(n, "List the members as https://ADDRESS:2379 in the API server's --etcd-servers. kinstall supports no DNS name, proxy or other port there.", "The API server uses etcd at %s, where the import found no member.", server)
			}
		}
	}
	if len(members) == 0 {
		return
	}
	b := c.tree.child("etcd", "")
	version := c.agreed(members, "", "etcd's version", func(n *node) string { return imageVersion(n.pods[etcd].image()) })
	if version == "" && !c.settings.has("etcd", "version") {
		c.refuse(nil, "Set etcd.version in a -settings file.", "The tag of etcd's image has no version.")
	}
	b.set("version", version)
	b.setUnless("data_dir", c.agreed(members, "", "etcd's data directory", func(n *node) string {
		_, dir := n.pods[etcd].resolve(n.pods[etcd].flags["data-dir"])
		return dir
	}), "/var/lib/etcd")
	var all []leaves
	for _, n := range members {
		all = append(all, c.etcdArgs(n, version))
	}
	b.set("args", c.agreedArgs(members, "etcd", all).nested())
	env := c.env(members[0], etcd)
	b.set("env", env.nested())
	for _, n := range members {
		if !maps.Equal(c.env(n, etcd), env) {
			c.report(n, "etcd.env:differs", "Make the nodes agree. The inventory has one value for all members.", "etcd's environment variables differ from those on %s.", members[0].Name)
		}
		if len(n.pods[etcd].requests(etcd)) > 0 {
			c.note("etcd's pod has its own resource requests, but kinstall runs etcd as a systemd unit. To reserve resources for it, set systemReserved in kubelet.settings.")
		}
	}
	if c.exposeMetrics {
		c.tree.child("metrics", "").set("expose", true)
	}
}

func (c *converter) etcdArgs(n *node, version string) leaves {
	const dir = pkiDir + "/etcd"
	p := n.pods[etcd]
	flags := maps.Clone(p.flags)
	data, _ := p.resolve(take(flags, "data-dir"))
	if data == nil {
		c.refuse(n, "Move the data to a hostPath volume.", "etcd's data directory is not on the host.")
	}
	for _, m := range p.mounts {
		if m != data && m.path != dir {
			c.report(n, "etcd.mount:"+m.path, "Accept this if the user etcd can read the same path on the host, or if no flag needs it.", "etcd's pod mounts %s, but kinstall runs etcd as a systemd unit without mounts.", m.path)
		}
	}
	for _, name := range []string{"initial-cluster", "initial-cluster-state", "initial-cluster-token"} {
		delete(flags, name) // a member that has data ignores them
	}
	client, peer := etcdURL(n.address, 2379), etcdURL(n.address, 2380)
	// kinstall issues new certificates, and has one CA for clients and peers.
	clients, _ := n.read(n.etcdFile("trusted-ca-file"))
	if peers, _ := n.read(n.etcdFile("peer-trusted-ca-file")); bytes.Equal(peers, clients) {
		for _, name := range []string{"cert-file", "key-file", "trusted-ca-file"} {
			delete(flags, name)
			delete(flags, "peer-"+name)
		}
	} else {
		c.refuse(n, "Use one CA for both.", "etcd has different CAs for its clients and its peers.")
	}
	if flags["client-cert-auth"] == "" {
		c.note("etcd requires client certificates after the takeover.")
	}
	if !slices.ContainsFunc(strings.Split(flags["listen-client-urls"], ","), func(url string) bool { return url != client && url != "https://127.0.0.1:2379" }) {
		delete(flags, "listen-client-urls")
	}
	dropDefaults(flags, map[string]string{
		"name": n.Name, "advertise-client-urls": client, "initial-advertise-peer-urls": peer, "listen-peer-urls": peer,
		"listen-metrics-urls": "http://127.0.0.1:2381", "client-cert-auth": "true", "peer-client-cert-auth": "true",
		"feature-gates": "InitialCorruptCheck=true", "watch-progress-notify-interval": "5s",
		"experimental-initial-corrupt-check": "true", "experimental-watch-progress-notify-interval": "5s",
		"auto-tls": "false", "peer-auto-tls": "false",
	})
	dropDefaults(flags, map[string]string{"listen-client-urls": "https://[::1]:2379," + client, "listen-metrics-urls": "http://[::1]:2381"})
	if inventory.CompareVersions(version, "3.6.0") >= 0 {
		dropDefaults(flags, map[string]string{"snapshot-count": "10000"})
	}
	if urls := flags["listen-metrics-urls"]; strings.Contains(urls, "http://0.0.0.0:2381") || strings.Contains(urls, "http://"+netip.AddrPortFrom(n.address, 2381).String()) {
		delete(flags, "listen-metrics-urls")
		c.exposeMetrics = true
		if strings.Contains(urls, "0.0.0.0") {
			c.note("etcd serves its metrics on the node's address and on loopback, and no longer on all addresses.")
		}
	}
	return c.withoutSecrets(n, "etcd.args", flagLeaves(flags))
}

// agreedArgs returns the first node's args, and reports the flags that differ on other nodes.
func (c *converter) agreedArgs(nodes []*node, prefix string, all []leaves) leaves {
	union := leaves{}
	for _, args := range all {
		maps.Copy(union, args)
	}
	for _, name := range sortedKeys(union) {
		id := prefix + ".args." + name + ":differs"
		if slices.Contains(essentialFlags, name) {
			id = ""
		}
		c.agreed(nodes, id, "The flag --"+name+" of "+prefix, func(n *node) string { return cmp.Or(all[slices.Index(nodes, n)].text(name), "(default)") })
	}
	return all[0]
}
