package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/kinstall/kinstall/e2e/components"
)

// This file installs clusters with kubeadm, with the files where the packages of containerd and
// Kubernetes put them.

// packageFiles are the units of the packages, and the configuration that an administrator adds.
var packageFiles = map[string]string{
	"/usr/lib/systemd/system/containerd.service": `[Unit]
Description=containerd container runtime
After=network.target
[Service]
Type=notify
ExecStart=/usr/bin/containerd
Delegate=yes
KillMode=process
Restart=always
RestartSec=5
[Install]
WantedBy=multi-user.target
`,
	"/usr/lib/systemd/system/kubelet.service": `[Unit]
Description=kubelet: The Kubernetes Node Agent
Wants=network-online.target
After=network-online.target
[Service]
ExecStart=/usr/bin/kubelet
Restart=always
StartLimitInterval=0
RestartSec=10
[Install]
WantedBy=multi-user.target
`,
	"/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf": `[Service]
Environment="KUBELET_KUBECONFIG_ARGS=--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf"
Environment="KUBELET_CONFIG_ARGS=--config=/var/lib/kubelet/config.yaml"
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
EnvironmentFile=-/etc/default/kubelet
ExecStart=
ExecStart=/usr/bin/kubelet $KUBELET_KUBECONFIG_ARGS $KUBELET_CONFIG_ARGS $KUBELET_KUBEADM_ARGS $KUBELET_EXTRA_ARGS
`,
	"/etc/default/kubelet":        "KUBELET_EXTRA_ARGS=\n",
	"/etc/containerd/config.toml": fmt.Sprintf(benchContainerd, components.Default().Pause),
}

// podNetworkScript sets up the pod network of the machine 10.88.0.1N: a bridge for
// 10.244.$n.0/24, where $n is N-1, and routes to the other machines' bridges. kubeadm and kinstall
// assign the same subnets.
const podNetworkScript = `set -e
mkdir -p /etc/cni/net.d
cat >/etc/cni/net.d/10-bridge.conflist <<END
{"cniVersion":"1.0.0","name":"bridge","plugins":[{"type":"bridge","bridge":"cni0","isGateway":true,"hairpinMode":true,
 "ipam":{"type":"host-local","ranges":[[{"subnet":"10.244.$n.0/24"}]],"routes":[{"dst":"0.0.0.0/0"}]}}]}
END
{
	printf '[Unit]\nWants=network-online.target\nAfter=network-online.target\n[Service]\nType=oneshot\nRemainAfterExit=yes\n'
	echo 'ExecStart=sysctl -qw net.ipv4.ip_forward=1'
	echo 'ExecStart=-sysctl -qw net.bridge.bridge-nf-call-iptables=1'
	for other in 0 1 2 3 4; do
		[ $other = $n ] || echo "ExecStart=ip route replace 10.244.$other.0/24 via 10.88.0.$((other + 11))"
	done
	printf '[Install]\nWantedBy=multi-user.target\n'
} >/etc/systemd/system/pod-routes.service
systemctl enable --now --quiet pod-routes.service`

const kubeadmConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
bootstrapTokens: [{token: abcdef.0123456789abcdef}]
certificateKey: 1fce5d24e8a1ba2f0a1e7ba04b1d5d8d0a6f9f4c6d6b1f6f3a8d6c1e0b9a8f7e
nodeRegistration: {imagePullPolicy: Never}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
evictionHard: {imagefs.available: "0%%", memory.available: 100Mi, nodefs.available: "0%%", nodefs.inodesFree: "0%%"}
imageGCHighThresholdPercent: 100
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v%s
networking: {podSubnet: 10.244.0.0/16}
etcd: %s
dns: {imageTag: v%s}
`

// kubeadmCluster describes a cluster for installKubeadm.
type kubeadmCluster struct {
	version               string // of Kubernetes; "" for the default
	controlPlane, workers []string
	config                string            // more lines for the ClusterConfiguration
	files                 map[string]string // written to the control-plane nodes
	etcd                  string            // the field etcd of the ClusterConfiguration; "" for stacked etcd
	before                func(*kubeadm)    // runs before kubeadm init; may be nil
	// network installs a pod network that replaces kube-proxy. If it is nil, the pods get static routes.
	network func(*kubeadm)
}

// installKubeadm installs a cluster with kubeadm. It also sets up the pod network on the world's
// other machines. Afterwards the world has no inventory, and kubectl uses kubeadm's admin.conf.
func installKubeadm(t *testing.T, w *world, c kubeadmCluster) {
	t.Helper()
	v := components.Default()
	if c.version != "" {
		v.Kubernetes = c.version
	}
	k := &kubeadm{w: w, version: v.Kubernetes}
	etcd, proxy := etcdImage(t, w), kubeProxyImage(t, k)
	hosts := w.load(t).Hosts
	// These are not subtests, because a -run pattern for the caller's subtests would skip them.
	// A fatal error ends only its goroutine, so the test is stopped below.
	var preparing sync.WaitGroup
	for _, h := range hosts {
		preparing.Go(func() {
			k.send(t, h.Name, mirrored(w, "github.com/containernetworking/plugins/releases/download/v%s/cni-plugins-linux-amd64-v%[1]s.tgz", v.CNI), "/root/cni.tgz")
			w.ssh(t, h.Name, "mkdir -p /opt/cni/bin && cd /opt/cni/bin && { tar -xzf /root/cni.tgz ./bridge ./host-local ./loopback || tar -xzf /root/cni.tgz; }")
			if c.network == nil {
				w.ssh(t, h.Name, fmt.Sprintf("n=%d\n%s", h.Address.As4()[3]-11, podNetworkScript))
			}
			controlPlane := slices.Contains(c.controlPlane, h.Name)
			if !controlPlane && !slices.Contains(c.workers, h.Name) {
				return
			}
			k.installPackages(t, h.Name)
			k.load(t, h.Name, proxy)
			if !controlPlane {
				k.load(t, h.Name, filepath.Join(w.dir, toolboxFile))
				return
			}
			k.load(t, h.Name, etcd)
			k.images(t, h.Name)
			w.ssh(t, h.Name, fmt.Sprintf("ctr -n k8s.io images tag --force registry.k8s.io/etcd:bench registry.k8s.io/etcd:%s-0", v.Etcd))
			for path, content := range c.files {
				k.write(t, h.Name, path, content)
			}
		})
	}
	preparing.Wait()
	if t.Failed() {
		t.FailNow()
	}
	if c.before != nil {
		c.before(k)
	}
	flags := ignored
	if c.network != nil {
		flags += " --skip-phases=addon/kube-proxy"
	}
	k.write(t, "shaolin", "/root/kubeadm.yaml", fmt.Sprintf(kubeadmConfig, v.Kubernetes, cmp.Or(c.etcd, "{local: {imageTag: "+v.Etcd+"-0}}"), v.CoreDNS)+c.config)
	k.timed(t, "shaolin", "kubeadm init --config /root/kubeadm.yaml --upload-certs "+flags)
	k.joinScript = w.ssh(t, "shaolin", "kubeadm token create --print-join-command") + " " + ignored
	for _, host := range c.controlPlane[1:] {
		k.join(t, host)
	}
	for _, host := range c.workers {
		k.joinWorker(t, host)
	}
	w.kubeconfig = filepath.Join(t.TempDir(), "admin.conf")
	if err := os.WriteFile(w.kubeconfig, []byte(w.ssh(t, "shaolin", "cat /etc/kubernetes/admin.conf")), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(w.inventory); err != nil {
		t.Fatal(err)
	}
	if c.network != nil {
		c.network(k)
	} else {
		w.awaitWorkloads(t, "kube-system", "daemonset/kube-proxy")
	}
	w.awaitWorkloads(t, "kube-system", "deployment/coredns")
}

// installPackages places containerd, the kubelet and kubeadm on a machine as their packages do, and
// loads the images that every node needs.
func (k *kubeadm) installPackages(t *testing.T, host string) {
	t.Helper()
	v := components.Default()
	for _, name := range []string{"kubelet", "kubeadm"} {
		k.send(t, host, k.binary(name), "/usr/bin/"+name)
	}
	k.send(t, host, mirrored(k.w, "github.com/containerd/containerd/releases/download/v%s/containerd-%[1]s-linux-amd64.tar.gz", v.Containerd), "/root/containerd.tar.gz")
	k.send(t, host, mirrored(k.w, "github.com/opencontainers/runc/releases/download/v%s/runc.amd64", v.Runc), "/usr/sbin/runc")
	for path, content := range packageFiles {
		k.write(t, host, path, content)
	}
	k.w.ssh(t, host, `set -e
chmod 755 /usr/bin/kubelet /usr/bin/kubeadm /usr/sbin/runc
tar -xzf /root/containerd.tar.gz -C /usr/bin --strip-components=1
rm /root/containerd.tar.gz /root/cni.tgz
mkdir -p /etc/kubernetes/manifests
systemctl daemon-reload; systemctl enable --quiet kubelet.service; systemctl enable --now --quiet containerd.service`)
	for _, archive := range []string{"registry.k8s.io/pause/" + v.Pause + ".tar", "registry.k8s.io/coredns/coredns/v" + v.CoreDNS + ".tar"} {
		k.load(t, host, mirrored(k.w, "%s", archive))
	}
	// kubeadm's health check runs a Job with its own version of the pause image.
	k.w.ssh(t, host, fmt.Sprintf("ctr -n k8s.io images tag registry.k8s.io/pause:%s $(kubeadm config images list --kubernetes-version v%s 2>/dev/null | grep /pause:) 2>/dev/null || true", v.Pause, k.version))
}

// kubeProxyImage packs the mirror's kube-proxy and a machine's iptables into an image.
func kubeProxyImage(t *testing.T, k *kubeadm) string {
	t.Helper()
	dir := t.TempDir()
	tools := k.w.lab.SSH(t.Context(), "shaolin", `cd / && tar -chf - usr/sbin/ip*tables usr/sbin/ip*tables-save usr/sbin/ip*tables-restore usr/lib/*/xtables `+
		`$(ldd /usr/sbin/iptables /usr/lib/*/xtables/*.so | sed -n 's|.*[[:space:]]/\(lib[^ ]*\) (0x.*|\1|p' | sort -u)`)
	tools.Stderr = t.Output()
	if err := os.WriteFile(filepath.Join(dir, "tools.tar"), must(tools.Output()), 0o600); err != nil {
		t.Fatal(err)
	}
	pack := exec.Command("sh", "-ec", `install -D "$1" root/usr/local/bin/kube-proxy; tar -C root -cf proxy.tar usr`, "sh", k.binary("kube-proxy"))
	pack.Dir = dir
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	image := must(mutate.AppendLayers(empty.Image, must(tarball.LayerFromFile(filepath.Join(dir, "tools.tar"))), must(tarball.LayerFromFile(filepath.Join(dir, "proxy.tar")))))
	image = must(mutate.ConfigFile(image, &v1.ConfigFile{Architecture: "amd64", OS: "linux", RootFS: must(image.ConfigFile()).RootFS, Config: v1.Config{Env: []string{"PATH=/usr/local/bin:/usr/sbin"}}}))
	archive := filepath.Join(dir, "kube-proxy.tar")
	if err := tarball.WriteToFile(archive, must(name.NewTag("registry.k8s.io/kube-proxy:v"+k.version)), image); err != nil {
		t.Fatal(err)
	}
	return archive
}

// awaitWorkloads waits until the rollouts of the given workloads are complete.
func (w *world) awaitWorkloads(t *testing.T, namespace string, workloads ...string) {
	t.Helper()
	for _, workload := range workloads {
		eventually(t, 3*time.Minute, workload+" is ready", func() string {
			if r := w.kubectl(t, "-n", namespace, "rollout", "status", "--watch=false", workload); !strings.Contains(r.stdout, "successfully rolled out") && !strings.Contains(r.stdout, "roll out complete") {
				return r.String()
			}
			return ""
		})
	}
}
