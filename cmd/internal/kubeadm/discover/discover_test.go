package discover

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/provision/pki"
)

const (
	podSubnet = "networking: {podSubnet: 10.244.0.0/16}\n"
	secret    = "c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0LTAxMjM="
)

// check compares the findings with IDs or, for findings without an ID, with parts of their text.
// The inventory must contain all snippets; white space does not matter.
func check(t *testing.T, r *convert.Result, findings []string, snippets ...string) {
	t.Helper()
	matches := func(f convert.Finding, want string) bool {
		return f.ID == want || f.ID == "" && strings.Contains(f.Text, want)
	}
	for _, f := range r.Findings {
		t.Logf("%+v", f)
		if !slices.ContainsFunc(findings, func(want string) bool { return matches(f, want) }) {
			t.Errorf("unexpected finding %+v", f)
		}
	}
	for _, want := range findings {
		if !slices.ContainsFunc(r.Findings, func(f convert.Finding) bool { return matches(f, want) }) {
			t.Errorf("no finding %q", want)
		}
	}
	text := strings.Join(strings.Fields(string(r.Inventory)), " ")
	for _, snippet := range snippets {
		if !strings.Contains(text, snippet) {
			t.Errorf("the inventory lacks %s", snippet)
		}
	}
	if output := fmt.Sprint(text, r.Findings, r.Notes); strings.Contains(output, secret) || strings.Contains(output, "hunter2") {
		t.Error("the inventory or the messages contain a secret")
	}
}

func TestDefaultCluster(t *testing.T) {
	for _, minor := range []string{"1.36", "1.37"} {
		t.Run(minor, func(t *testing.T) {
			c := newCluster(t, minor, 1, podSubnet, nil)
			r := must(c.read(""))
			check(t, r, nil, `imported_from = "kubeadm"`, `network "external"`, `pod_subnet = "10.244.8.0/24"`, `roles = ["etcd", "control-plane"]`)
			for _, word := range []string{"args", "settings", "mount", "cert_sans", "taints", "labels", "none"} {
				if bytes.Contains(r.Inventory, []byte(word)) {
					t.Errorf("the inventory of a default cluster contains %q", word)
				}
			}
			if !bytes.Contains(r.Lock, []byte("10.244.7.0/24")) {
				t.Errorf("lock file:\n%s", r.Lock)
			}
			dir := filepath.Join(t.TempDir(), "pki")
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			for name, f := range r.PKI {
				if err := os.WriteFile(filepath.Join(dir, name), f.Content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			store := must(pki.Open(dir, pki.Options{}))
			if string(store.Certificate("etcd")) != c.hosts["cp1"].read("etc/kubernetes/pki/etcd/ca.crt") || !store.Exists("service-account") {
				t.Error("the pki directory lacks the cluster's keys")
			}
		})
	}
}

func encryptionFile(provider string) string {
	return "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  providers:\n  - " + provider +
		": {keys: [{name: new, secret: " + secret + "}, {name: old, secret: " + secret + "}]}\n  - identity: {}\n"
}

const webhook = "apiVersion: v1\nkind: Config\ncurrent-context: c\ncontexts: [{name: c, context: {cluster: c, user: u}}]\n" +
	"clusters: [{name: c, cluster: {server: 'https://hook.example.com', certificate-authority: /etc/kubernetes/pki/ca.crt}}]\nusers: [{name: u, user: {token: hunter2}}]\n"

func TestCustomizedCluster(t *testing.T) {
	c := newCluster(t, "1.37", 3, `clusterName: prod
controlPlaneEndpoint: api.example.com:8443
networking: {podSubnet: 10.244.0.0/16, serviceSubnet: 172.20.0.0/16, dnsDomain: corp.internal}
etcd: {local: {dataDir: /srv/etcd, extraArgs: [{name: quota-backend-bytes, value: "4294967296"}, {name: listen-metrics-urls, value: "http://0.0.0.0:2381"}]}}
apiServer:
  certSANs: [old.example.com, 203.0.113.7]
  extraArgs:
  - {name: encryption-provider-config, value: /etc/kubernetes/enc/enc.yaml}
  - {name: audit-policy-file, value: /etc/kubernetes/policies/audit.yaml}
  - {name: audit-webhook-config-file, value: /etc/kubernetes/policies/hook.conf}
  - {name: audit-log-path, value: /var/log/apiserver/audit.log}
  - {name: audit-log-maxage, value: "0"}
  - {name: admission-control-config-file, value: /etc/kubernetes/policies/admission.yaml}
  - {name: enable-admission-plugins, value: "NodeRestriction,AlwaysPullImages"}
  - {name: authorization-mode, value: "Node,RBAC,Webhook"}
  - {name: authorization-webhook-config-file, value: /etc/kubernetes/policies/hook.conf}
  - {name: authorization-webhook-version, value: v1}
  - {name: oidc-issuer-url, value: "https://id.example.com"}
  - {name: oidc-client-id, value: '${file("/etc/passwd")}'}
  - {name: oidc-ca-file, value: /etc/kubernetes/pki/front-proxy-ca.crt}
  - {name: feature-gates, value: "MutatingAdmissionPolicy=true"}
  extraVolumes:
  - {name: enc, hostPath: /etc/kubernetes/enc, mountPath: /etc/kubernetes/enc, readOnly: true}
  - {name: policies, hostPath: /srv/policies, mountPath: /etc/kubernetes/policies, readOnly: true}
  - {name: log, hostPath: /var/log/apiserver, mountPath: /var/log/apiserver}
  - {name: data, hostPath: /srv/data, mountPath: /data, pathType: DirectoryOrCreate}
controllerManager: {extraArgs: [{name: bind-address, value: 0.0.0.0}]}
scheduler:
  extraArgs: [{name: config, value: /etc/kubernetes/sched.yaml}]
  extraVolumes: [{name: config, hostPath: /etc/kubernetes/sched.yaml, mountPath: /etc/kubernetes/sched.yaml, readOnly: true, pathType: File}]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
maxPods: 200
failSwapOn: false
failCgroupV1: false
evictionHard: {memory.available: 200Mi}
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: ipvs
conntrack: {maxPerCore: 0, tcpCloseWaitTimeout: 0s}
`, map[string]string{
		"etc/kubernetes/enc/enc.yaml": encryptionFile("aescbc"),
		"etc/kubernetes/sched.yaml":   "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\nclientConnection: {kubeconfig: /etc/kubernetes/scheduler.conf}\n",
		"srv/policies/audit.yaml":     "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n",
		"srv/policies/hook.conf":      webhook,
		"srv/policies/admission.yaml": "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins: [{name: PodSecurity, path: pss.yaml}]\n",
		"srv/policies/pss.yaml":       "apiVersion: pod-security.admission.config.k8s.io/v1\nkind: PodSecurityConfiguration\ndefaults: {enforce: baseline}\n",
	})
	w := c.hosts["w1"]
	w.write("bin/uname", "#!/bin/sh\necho machine-7\n")
	w.flags = []string{"--hostname-override=w1", "--v", "2", "--config-dir=/etc/kubelet.d"}
	w.write("etc/kubelet.d/10.conf", "podPidsLimit: 4096\n")
	w.environ = "HTTPS_PROXY=http://proxy.example.com:3128\x00NO_PROXY=.example.com\x00"
	w.write("etc/containerd/config.toml", w.read("etc/containerd/config.toml")+"[plugins.'io.containerd.grpc.v1.cri'.containerd.runtimes.nvidia]\nruntime_type = 'io.containerd.runc.v2'\n"+
		"[plugins.'io.containerd.grpc.v1.cri'.registry.configs.'registry.example.com'.auth]\nusername = 'puller'\npassword = 'hunter2'\n")
	for _, h := range c.hosts {
		h.write("etc/containerd/certs.d/docker.io/hosts.toml", "server = 'https://registry-1.docker.io'\n[host.'https://z.example.com']\ncapabilities = ['pull', 'resolve']\n[host.'https://a.example.com']\n")
	}
	c.nodes[0].Spec.Taints = []corev1.Taint{{Key: "node.kubernetes.io/unschedulable", Effect: corev1.TaintEffectNoSchedule}}
	c.nodes[3].Labels["zone"], c.nodes[3].Spec.PodCIDRs = "north", nil
	c.nodes[3].Spec.Taints = []corev1.Taint{{Key: "gpu", Value: "yes", Effect: corev1.TaintEffectNoExecute}}
	c.objects["configmaps/coredns"] = bytes.Replace(c.objects["configmaps/coredns"], []byte(`.:53 {`), []byte(`corp.example:53 {\n errors\n cache 30\n forward . 10.0.0.53\n}\n.:53 {`), 1)

	r := must(c.read("artifacts {\n source = \"https://mirror.example.com\"\n}\nhost \"w1\" {\n ssh { port = 2222 }\n}\n"))
	check(t, r, nil, `cluster "prod"`, `endpoint = "api.example.com:8443"`, `load_balancer "external"`, `cert_sans = ["203.0.113.7", "api.example.com", "old.example.com"]`,
		`domain = "corp.internal"`, `service_cidr = "172.20.0.0/16"`, `data_dir = "/srv/etcd"`, `quota-backend-bytes = "4294967296"`, `expose = true`,
		`encryption { provider = "aescbc" key = "new" }`, `policy_file = "files/audit.yaml"`, `webhook_file = "secrets/hook.conf"`, `audit-log-maxage = "0"`,
		`enable = ["AlwaysPullImages"]`, `webhook "default"`, `oidc-client-id = "$${file(\"/etc/passwd\")}"`, `file "/etc/kubernetes/extra/front-proxy-ca.crt"`,
		`mount "/data" { host_path = "/srv/data" create = true writable = true }`, `file "/etc/kubernetes/sched.yaml"`,
		`maxPods = 200`, `failCgroupV1 = false`, `swap = "keep"`, `podPidsLimit = 4096`, `v = "2"`, `mode = "ipvs"`, `maxPerCore = 0`, `tcpCloseWaitTimeout = "0s"`,
		`stub "corp.example" { servers = ["10.0.0.53"] }`, `mirrors = ["https://z.example.com", "https://a.example.com"]`, `nvidia = {`, `username = "puller"`,
		`https = "http://proxy.example.com:3128"`, `hostname = "machine-7"`, `taints = []`, `taints = ["gpu=yes:NoExecute"]`, `zone = "north"`, `port = 2222`, `mirror.example.com`)
	if n := bytes.Count(r.Inventory, []byte("mount \"")); n != 1 {
		t.Errorf("%d mounts, want 1", n)
	}
	if string(r.PKI["encryption-old.key"].Content) != secret+"\n" || !bytes.Contains(r.Files["files/admission.yaml"].Content, []byte("enforce: baseline")) {
		t.Error("an old encryption key or an admission plugin's configuration was lost")
	}
}

func TestAllFindingsAtOnce(t *testing.T) {
	c := newCluster(t, "1.37", 2, podSubnet+`imageRepository: registry.example.com/k8s
controlPlaneEndpoint: 10.0.0.10
etcd: {local: {serverCertSANs: [etcd.example.com]}}
apiServer:
  extraEnvs: [{name: OS_LOGIN, value: hunter2}]
  extraArgs:
  - {name: encryption-provider-config, value: /etc/kubernetes/pki/enc.yaml}
  - {name: service-account-issuer, value: "https://issuer.example.com"}
  - {name: requestheader-allowed-names, value: other}
controllerManager: {extraArgs: [{name: leader-elect, value: "false"}]}
`, map[string]string{"etc/kubernetes/pki/enc.yaml": encryptionFile("aesgcm"), "etc/kubernetes/manifests/vip.yaml": "# kube-vip\n"})
	c.hosts["cp1"].replace("etc/kubernetes/manifests/etcd.yaml", "      requests:\n", "      limits: {cpu: 500m}\n      requests:\n")
	c.hosts["cp2"].replace("etc/kubernetes/manifests/kube-scheduler.yaml", "- kube-scheduler\n", "- kube-scheduler\n    - --v=4\n")
	w := c.hosts["w1"]
	w.write("etc/kubernetes/manifests/agent.yaml", "# a pod\n")
	w.write("var/lib/kubelet/config.yaml", w.read("var/lib/kubelet/config.yaml")+"readOnlyPort: 10255\nnoSuchField: 1\n")
	w.environ = "HTTP_PROXY=http://user:hunter2@proxy.example.com\x00GODEBUG=x\x00"
	w.write("containerd.service", "[Service]\nLimitNOFILE=infinity\n")
	c.nodes[2].Status.NodeInfo.ContainerRuntimeVersion = "containerd://1.7.24~ds1"
	c.objects["configmaps/coredns"] = bytes.Replace(c.objects["configmaps/coredns"], []byte(`ready\n`), []byte(`ready\n rewrite name a b\n`), 1)
	delete(c.objects, "daemonsets/kube-proxy")
	check(t, must(c.read("")), []string{
		"image-repository", "etcd.san:etcd.example.com", "api_server.env.OS_LOGIN", "aesgcm", "service-account-issuer", "api_server.args.requestheader-allowed-names",
		"controller_manager.args.leader-elect", "static-pod:vip.yaml", "static-pod:agent.yaml", "etcd.resources.limits.cpu", "scheduler.args.v:differs",
		"host:w1.kubelet.settings.readOnlyPort", "host:w1.kubelet.settings.noSuchField", "runtime.proxy.http", "containerd.env.GODEBUG", "runtime.version", "containerd.LimitNOFILE",
	}, `dns { kind = "none" }`, `kube_proxy { mode = "none" }`)
}

// Calico and Cilium assign addresses from their own pools, so many clusters have no podSubnet.
func TestNoPodSubnet(t *testing.T) {
	c := newCluster(t, "1.37", 1, "clusterName: Prod.example.com\ncontrolPlaneEndpoint: 10.0.0.11:6443\n", nil)
	for i := range c.nodes {
		c.nodes[i].Spec.PodCIDRs = nil
	}
	c.hosts["cp1"].write("etc/sysctl.d/k8s.conf", "fs.inotify.max_user_watches=65536\n")
	c.hosts["w1"].write("etc/sysctl.d/k8s.conf", "net.ipv4.ip_forward = 1\nfs.inotify.max_user_watches=524288\n")
	r := must(c.read(""))
	check(t, r, nil, `cluster "prod-example-com"`, `clusterCIDR = ""`, `"fs.inotify.max_user_watches" = "524288"`)
	if bytes.Contains(r.Inventory, []byte("endpoint")) {
		t.Error("the inventory pins the default endpoint")
	}
}

// A name that leads to one API server is not a load balancer.
func TestEndpointName(t *testing.T) {
	for name, external := range map[string]bool{"first.example.com": false, "balancer.example.com": true} {
		t.Run(name, func(t *testing.T) {
			r := must(newCluster(t, "1.37", 3, podSubnet+"controlPlaneEndpoint: "+name+"\n", nil).read(""))
			check(t, r, nil, `endpoint = "`+name+`:6443"`)
			if got := bytes.Contains(r.Inventory, []byte(`load_balancer "external"`)); got != external {
				t.Errorf("external load balancer: %t, want %t", got, external)
			}
		})
	}
}

func TestCorefileWithoutLoop(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet, nil)
	c.objects["configmaps/coredns"] = bytes.Replace(c.objects["configmaps/coredns"], []byte(`loop\n`), []byte(`\n`), 1)
	check(t, must(c.read("")), nil, `dns { kind = "none" }`)
}

func TestAdmissionKubeconfigInPKI(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet+"apiServer: {extraArgs: [{name: admission-control-config-file, value: /etc/kubernetes/pki/admission.yaml}]}\n", map[string]string{
		"etc/kubernetes/pki/hook.conf": webhook,
		"etc/kubernetes/pki/admission.yaml": "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n- name: ValidatingAdmissionWebhook\n" +
			"  configuration: {apiVersion: apiserver.config.k8s.io/v1, kind: WebhookAdmissionConfiguration, kubeConfigFile: /etc/kubernetes/pki/hook.conf}\n",
	})
	r := must(c.read(""))
	check(t, r, nil, `file "/etc/kubernetes/extra/hook.conf"`)
	if config := r.Files["files/admission.yaml"].Content; !bytes.Contains(config, []byte("kubeConfigFile: /etc/kubernetes/extra/hook.conf")) {
		t.Errorf("the admission configuration:\n%s", config)
	}
}

func TestNodeAddressIsNotAdvertised(t *testing.T) {
	c := newCluster(t, "1.37", 2, podSubnet+"controlPlaneEndpoint: balancer.example.com\n", nil)
	c.nodes[1].Status.Addresses[0].Address = "203.0.113.5"
	check(t, must(c.read("")), []string{"node-ip"}, `address = "10.0.0.12"`, `ssh { address = "203.0.113.5" }`)
}

func TestCgroupDriversDiffer(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet, nil)
	c.nodes[1].Status.NodeInfo.ContainerRuntimeVersion = "containerd://1.7.24"
	c.hosts["w1"].replace("etc/containerd/config.toml", "SystemdCgroup = true", "")
	check(t, must(c.read("")), []string{"runtime.version", "The kubelet uses the cgroup driver systemd, but containerd uses cgroupfs"})
}

func TestPodSubnetContainsNodes(t *testing.T) {
	c := newCluster(t, "1.37", 1, "networking: {podSubnet: 10.0.0.0/8}\n", nil)
	check(t, must(c.read("")), nil, `pod_cidr = "10.0.0.0/8"`)
}

func TestDualStack(t *testing.T) {
	c := newCluster(t, "1.37", 1, "networking: {podSubnet: '10.244.0.0/16,fd00:10:244::/56', serviceSubnet: '10.96.0.0/16,fd00:10:96::/112'}\n", nil)
	for i := range c.nodes {
		n := &c.nodes[i]
		n.Spec.PodCIDRs = append(n.Spec.PodCIDRs, fmt.Sprintf("fd00:10:244:%d::/64", i+1))
		n.Status.Addresses = append(n.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("fd00::%d", i+1)})
	}
	check(t, must(c.read("")), nil, `pod_cidr_v6 = "fd00:10:244::/56"`, `service_cidr_v6 = "fd00:10:96::/112"`, `address_v6 = "fd00::2"`, `pod_subnet_v6 = "fd00:10:244:2::/64"`)
}

// The comparison with the compiled plan finds a value that is lost after the conversion.
func TestLostValueIsReported(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet+"apiServer: {extraArgs: [{name: max-requests-inflight, value: '800'}]}\n", nil)
	c.hosts["w1"].write("var/lib/kubelet/config.yaml", c.hosts["w1"].read("var/lib/kubelet/config.yaml")+"maxPods: 50\n")
	r := must(c.read("api_server { args = { v = 2 } }\nhost \"w1\" {\n kubelet { settings = {} }\n}\n"))
	check(t, r, []string{"api_server.args.max-requests-inflight", "kubelet.settings.maxPods"})
}

func TestUnsupportedNodes(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet, nil)
	c.nodes[0].Status.NodeInfo.ContainerRuntimeVersion = "cri-o://1.36.0"
	c.nodes[1].Status.NodeInfo.KubeletVersion = "v1.30.4"
	if _, err := c.read(""); err == nil || !strings.Contains(err.Error(), "CRI-O") || !strings.Contains(err.Error(), "1.30.4, which is not supported; upgrade all nodes with kubeadm to the latest patch release of 1.31, then 1.32, then 1.33,") {
		t.Errorf("got %v", err)
	}
}

func TestOtherInstallers(t *testing.T) {
	for file, want := range map[string]string{
		"etc/kubernetes/kubelet.env": "Kubespray", "etc/rancher/k3s/k3s.yaml": "k3s", "var/lib/rancher/rke2/x": "RKE2", "var/lib/k0s/x": "k0s", "x": "control-plane node",
	} {
		h := (&testCluster{t: t, hosts: map[string]*testHost{}}).addHost("cp1", "10.0.0.11")
		h.write("bin/systemctl", "#!/bin/sh\necho 0\n")
		h.write(file, "")
		if _, err := (&machine{connection: h}).readCluster(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", file, err, want)
		}
	}
}
