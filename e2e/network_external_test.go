package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestNetworkExternal disables kube-proxy and installs the user's own pod network as an add-on.
// kinstall must not set up kube-proxy or a pod network of its own. Once the inventory names the
// add-on, apply must check the network.
func TestNetworkExternal(t *testing.T) {
	partOf(t, "networks")
	w := networkWorld(t, "e2e-external", `network "external" {}`)
	w.edit(t, "kube_proxy {\n", "kube_proxy {\n  mode = \"none\"\n")
	if r := w.apply(t); strings.Contains(r.stdout, "pods start on") || !strings.Contains(r.stdout, "The pod network is unchecked") {
		t.Errorf("an installation without a network: %s", r)
	}
	subnets := podCIDRs(t, w)
	for host := range networkHosts() {
		if subnets[host] == "" {
			t.Errorf("%s has no subnet", host)
		}
		if found := w.ssh(t, host, "ls -d /etc/cni/net.d/* /etc/systemd/system/kube-proxy.service /etc/systemd/system/kinstall-network.service 2>/dev/null; ip route show root 10.244.0.0/16; iptables-save | grep KUBE-SERVICES || true"); found != "" {
			t.Errorf("%s has what the user's network is to bring: %s", host, found)
		}
	}
	if nodes := w.mustKubectl(t, "get", "nodes"); strings.Count(nodes, "NotReady") != len(subnets) {
		t.Errorf("Ready without a network:\n%s", nodes)
	}

	script := "case $NODE in\n"
	for host := range networkHosts() {
		script += host + ")\n" + simplestNetwork(subnets[host])
		for other, address := range networkHosts() {
			if other != host {
				script += fmt.Sprintf("ip route replace %s via %s\n", subnets[other], address)
			}
		}
		script += ";;\nesac\ncase $NODE in\n"
	}
	w.put(t, "network.yaml", []byte(ownNetwork(t, script+"esac\nexec sleep 1000000\n")), 0o600)
	w.edit(t, `network "external" {}`, "network \"external\" {}\n\naddon \"network\" {\n  manifests = [\"network.yaml\"]\n}")
	w.apply(t)
	eventually(t, time.Minute, "every node is Ready", func() string {
		nodes := w.mustKubectl(t, "get", "nodes", "--no-headers")
		if strings.Count(nodes, " Ready ") != len(subnets) {
			return "the nodes: " + nodes
		}
		return ""
	})
	w.create(t, networkWorkload)
	eventually(t, time.Minute, "pods reach each other", func() string {
		pods := podsByNode(t, w, "noise")
		for from := range networkHosts() {
			for to := range networkHosts() {
				if r := w.kubectl(t, "exec", pods[from].name, "--", "ping", "-c", "1", "-W", "2", pods[to].ip); r.code != 0 {
					return fmt.Sprintf("from %s to %s: %s", from, to, r)
				}
			}
		}
		return ""
	})
	if r := w.apply(t); !strings.Contains(r.stdout, "No changes") {
		t.Errorf("a second apply: %s", r)
	}

	w.edit(t, `network "external" {}`, `network "external" { addon = "network" }`)
	if r := w.run(t, "apply", "-yes", w.inventory); r.code != 1 || !strings.Contains(oneLine(r.stderr), "can't reach the API at its service address") {
		t.Errorf("a network without Services: %s", r)
	}
	w.edit(t, "  mode = \"none\"\n", "")
	w.apply(t)
	w.unchanged(t)
}

// ownNetwork returns a typical CNI manifest: a DaemonSet that writes the CNI configuration on every
// node.
func ownNetwork(t *testing.T, script string) string {
	t.Helper()
	quoted, err := json.Marshal(script)
	if err != nil {
		t.Fatal(err)
	}
	return `apiVersion: apps/v1
kind: DaemonSet
metadata: {name: own-network, namespace: kube-system}
spec:
  selector: {matchLabels: {app: own-network}}
  template:
    metadata: {labels: {app: own-network}}
    spec:
      hostNetwork: true
      tolerations: [{operator: Exists}]
      containers:
      - name: network
        image: kinstall.example/toolbox:1
        imagePullPolicy: IfNotPresent
        securityContext: {privileged: true}
        env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
        command: [sh, -euc, ` + string(quoted) + `]
        volumeMounts: [{name: conf, mountPath: /etc/cni/net.d}]
      volumes: [{name: conf, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}]
`
}

// simplestNetwork returns a script that configures a bridge for a node's pods. It sets no routes
// between nodes.
func simplestNetwork(subnet string) string {
	return "mkdir -p /etc/cni/net.d && cat >/etc/cni/net.d/10-own.conflist <<'END'\n" +
		fmt.Sprintf(`{"cniVersion":"1.0.0","name":"own","plugins":[{"type":"bridge","bridge":"own0","isGateway":true,"ipam":{"type":"host-local","ranges":[[{"subnet":%q}]],"routes":[{"dst":"0.0.0.0/0"}]}}]}`, subnet) +
		"\nEND\n"
}
