package discover

import (
	"os"
	"strings"
	"testing"
)

// externalEtcd returns a cluster whose only etcd member is a unit on the host at an address. The
// files have cfssl's names, and only that host has the CA's key.
func externalEtcd(t *testing.T, name, address string) (*testCluster, *testHost) {
	c := newCluster(t, "1.37", 1, podSubnet, nil)
	cp := c.hosts["cp1"]
	h := c.hosts[name]
	if h == nil {
		h = c.addHost(name, address)
		c.nodes, c.hosts[address] = c.nodes[:len(c.nodes)-1], h
	}
	for from, to := range map[string]string{"ca.crt": "ca.pem", "ca.key": "ca-key.pem"} {
		h.write("etc/etcd/"+to, cp.read("etc/kubernetes/pki/etcd/"+from))
	}
	for _, file := range []string{"manifests/etcd.yaml", "pki/etcd/ca.key"} {
		if err := os.Remove(cp.root + "/etc/kubernetes/" + file); err != nil {
			t.Fatal(err)
		}
	}
	cp.replace("etc/kubernetes/manifests/kube-apiserver.yaml", "https://127.0.0.1:2379", "https://"+address+":2379")
	h.replace("bin/systemctl", "*) echo 0", "*etcd.service) echo 3;; *) echo 0")
	h.write("proc/3/exe", "#!/bin/sh\necho 'etcd Version: 3.6.5'\n")
	h.write("proc/3/environ", "ETCD_NAME="+name+"\x00ETCD_DATA_DIR=/srv/etcd\x00ETCD_HEARTBEAT_INTERVAL=250\x00GOMAXPROCS=2\x00")
	h.write("proc/3/cmdline", strings.NewReplacer(" ", "\x00", "IP", address).Replace("/usr/bin/etcd --listen-client-urls=https://IP:2379 --advertise-client-urls=https://IP:2379 "+
		"--listen-peer-urls=https://IP:2380 --initial-advertise-peer-urls=https://IP:2380 --client-cert-auth --trusted-ca-file /etc/etcd/ca.pem --peer-trusted-ca-file /etc/etcd/ca.pem "+
		"--cert-file /etc/etcd/etcd.pem --key-file /etc/etcd/etcd-key.pem"))
	return c, h
}

func TestExternalEtcd(t *testing.T) {
	const block = `etcd { version = "3.6.5" data_dir = "/srv/etcd" args = { heartbeat-interval = "250" } env = { GOMAXPROCS = "2" } }`
	t.Run("on a host of its own", func(t *testing.T) {
		c, h := externalEtcd(t, "etcd1", "10.0.0.31")
		r := must(c.read(""))
		check(t, r, nil, block, `host "etcd1" { address = "10.0.0.31" roles = ["etcd"] }`, `roles = ["control-plane"]`)
		if string(r.PKI["etcd-ca.key"].Content) != h.read("etc/etcd/ca-key.pem") {
			t.Error("pki/ lacks the key of etcd's CA")
		}
	})
	t.Run("on the control-plane node", func(t *testing.T) {
		c, _ := externalEtcd(t, "cp1", "10.0.0.11")
		check(t, must(c.read("")), nil, block, `roles = ["etcd", "control-plane"]`)
	})
	t.Run("behind a name", func(t *testing.T) {
		c, _ := externalEtcd(t, "etcd1", "10.0.0.31")
		c.hosts["cp1"].replace("etc/kubernetes/manifests/kube-apiserver.yaml", "10.0.0.31", "10.0.0.31:2379,https://etcd.example.com")
		check(t, must(c.read("")), []string{"https://etcd.example.com:2379, where the import found no member"})
	})
}

const kubeVIP = `apiVersion: v1
kind: Pod
metadata: {name: kube-vip, namespace: kube-system}
spec:
  containers:
  - name: kube-vip
    image: ghcr.io/kube-vip/kube-vip:v1.0.1
    env: [{name: vip_interface, value: eth0}]
    volumeMounts: [{name: kubeconfig, mountPath: /etc/kubernetes/admin.conf}]
  volumes: [{name: kubeconfig, hostPath: {path: /etc/kubernetes/admin.conf}}]
`

func TestKubeVIP(t *testing.T) {
	const file = "etc/kubernetes/manifests/kube-vip.yaml"
	c := newCluster(t, "1.37", 2, podSubnet+"controlPlaneEndpoint: 10.0.0.40:6443\n", map[string]string{file: kubeVIP})
	c.hosts["cp1"].replace(file, "{path: /etc/kubernetes/admin.conf", "{path: /etc/kubernetes/super-admin.conf") // as the first node needs it
	r := must(c.read(""))
	check(t, r, nil, `step "kube-vip" { roles = ["control-plane"] after = "addons"`, `"/`+file+`" = "files/kube-vip.yaml"`, `check-kube-vip.sh '10.0.0.40' '6443'"`, `addon "kube-vip"`)
	if manifest := string(r.Files["files/kube-vip.yaml"].Content); !strings.Contains(manifest, "path: /etc/kubernetes/controller-manager.conf") || strings.Contains(string(r.Inventory), "load_balancer") {
		t.Errorf("the manifest:\n%s", manifest)
	}

	for _, h := range []string{"cp1", "cp2"} {
		c.hosts[h].replace(file, "env: [", "env: [{name: bgp_peers, value: '10.0.0.1:65000:hunter2:false'}, ")
	}
	check(t, must(c.read("")), nil, `mode = "0600"`, `"secrets/kube-vip.yaml"`)

	c.hosts["cp2"].replace(file, "eth0", "eth1")
	check(t, must(c.read("")), []string{"static-pod:kube-vip.yaml"})
}
