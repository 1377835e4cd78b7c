package discover

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/ssh"
)

// A testCluster has one directory for each host. The real kubeadm writes the files of the
// control-plane nodes, and prints the objects that a stand-in for the API server returns.
type testCluster struct {
	t       *testing.T
	version string
	hosts   map[string]*testHost
	nodes   []corev1.Node
	objects map[string][]byte // by the end of the URL
}

type testHost struct {
	t       *testing.T
	root    string
	api     string
	flags   []string // the kubelet's extra flags
	environ string   // containerd's environment
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (h *testHost) write(name, content string) {
	h.t.Helper()
	name = filepath.Join(h.root, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		h.t.Fatal(err)
	}
	// A process that a parallel test forks now would inherit the open file, which then can't be executed.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(name, []byte(content), 0o755); err != nil {
		h.t.Fatal(err)
	}
}

func (h *testHost) read(name string) string {
	return string(must(os.ReadFile(filepath.Join(h.root, name))))
}

func (h *testHost) replace(name, from, to string) {
	h.t.Helper()
	if !strings.Contains(h.read(name), from) {
		h.t.Fatalf("%s does not contain %q", name, from)
	}
	h.write(name, strings.Replace(h.read(name), from, to, 1))
}

func (h *testHost) Run(ctx context.Context, c ssh.Command) (ssh.Result, error) {
	cmd := exec.CommandContext(ctx, "sh", "-c", c.Functions+c.Script)
	cmd.Env = []string{"KINSTALL_IMPORT_ROOT=" + h.root, "PATH=" + h.root + "/bin:/usr/bin:/bin"}
	out, err := cmd.Output()
	return ssh.Result{Stdout: out}, err
}

func (h *testHost) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, h.api)
}

func (c *testCluster) addHost(name, address string) *testHost {
	h := &testHost{t: c.t, root: c.t.TempDir()}
	h.write("bin/uname", "#!/bin/sh\necho "+name+"\n")
	h.write("bin/ip", "#!/bin/sh\necho '2: eth0    inet "+address+"/24 scope global eth0'\n")
	h.write("bin/getent", "#!/bin/sh\n[ \"$3\" = first.example.com ] && echo '10.0.0.11       STREAM'\n")
	h.write("bin/runc", "#!/bin/sh\necho runc version 1.3.0\n")
	h.write("bin/systemctl", "#!/bin/sh\ncase $2$4 in *FragmentPath*) echo /containerd.service;; *kubelet.service) echo 1;; *containerd.service) echo 2;; *) echo 0;; esac\n")
	h.write("proc/2/exe", "#!/bin/sh\n[ \"$2\" = default ] && cat "+h.root+"/defaults.toml\n")
	h.write("defaults.toml", "version = 3\nroot = '/var/lib/containerd'\n[plugins.'io.containerd.cri.v1.images'.pinned_images]\nsandbox = 'registry.k8s.io/pause:3.10.1'\n")
	h.write("etc/containerd/config.toml", "version = 2\nroot = '/var/lib/containerd'\n[plugins.'io.containerd.grpc.v1.cri'.containerd.runtimes.runc.options]\nSystemdCgroup = true\n")
	c.hosts[name] = h
	c.nodes = append(c.nodes, corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"kubernetes.io/os": "linux", "kubernetes.io/hostname": name}},
		Spec:       corev1.NodeSpec{PodCIDRs: []string{fmt.Sprintf("10.244.%d.0/24", 7+len(c.nodes))}},
		Status: corev1.NodeStatus{
			Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}},
			NodeInfo:  corev1.NodeSystemInfo{KubeletVersion: c.version, ContainerRuntimeVersion: "containerd://2.3.9", OperatingSystem: "linux", Architecture: "amd64"},
		},
	})
	return h
}

// newCluster creates a cluster with the given number of control-plane nodes and the worker w1. The
// text of config continues kubeadm's ClusterConfiguration. The files exist on all control-plane nodes.
func newCluster(t *testing.T, minor string, masters int, config string, files map[string]string) *testCluster {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	found, _ := filepath.Glob(filepath.Join(must(os.UserCacheDir()), "kinstall/lab/mirror/dl.k8s.io/release/v"+minor+".*/bin/linux/amd64/kubeadm"))
	if len(found) == 0 && minor == "1.36" { // `make test-lab` builds only the default version
		t.Skip("part of make test-import")
	}
	if len(found) == 0 || os.Getuid() != 0 {
		t.Skip("needs root, and kubeadm in the lab's mirror")
	}
	t.Parallel()
	_, rest, _ := strings.Cut(found[0], "/release/")
	c := &testCluster{t: t, version: strings.Split(rest, "/")[0], hosts: map[string]*testHost{}, objects: map[string][]byte{}}
	config = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nencryptionAlgorithm: ECDSA-P256\nkubernetesVersion: " + c.version + "\n" + config
	own, _, _ := strings.Cut(config, "---")
	c.objects["configmaps/kubeadm-config"] = must(json.Marshal(corev1.ConfigMap{Data: map[string]string{"ClusterConfiguration": own}}))
	for i := range masters {
		name, address := fmt.Sprintf("cp%d", i+1), fmt.Sprintf("10.0.0.%d", i+11)
		h := c.addHost(name, address)
		node := &c.nodes[i]
		node.Labels["node-role.kubernetes.io/control-plane"] = ""
		node.Spec.Taints = []corev1.Taint{{Key: "node-role.kubernetes.io/control-plane", Effect: corev1.TaintEffectNoSchedule}}
		for file, content := range files {
			h.write(file, content)
		}
		for _, file := range strings.Fields("ca.crt ca.key etcd/ca.crt etcd/ca.key front-proxy-ca.crt front-proxy-ca.key sa.key sa.pub") {
			if i > 0 {
				h.write("etc/kubernetes/pki/"+file, c.hosts["cp1"].read("etc/kubernetes/pki/"+file))
			}
		}
		h.write("kubeadm.yaml", fmt.Sprintf("apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nlocalAPIEndpoint: {advertiseAddress: %s}\n"+
			"nodeRegistration: {name: %s, criSocket: 'unix:///run/containerd/containerd.sock'}\n---\n%s", address, name, config))
		h.write("proc/net/route", "Iface\tDestination\tGateway\n")
		phase := func(words string) []byte {
			var stderr bytes.Buffer
			cmd := exec.Command("unshare", append([]string{"--net", found[0], "--rootfs", h.root, "init", "phase"}, strings.Fields(words+" --config /kubeadm.yaml")...)...)
			cmd.Env, cmd.Stderr = []string{}, &stderr
			out, err := cmd.Output()
			if err != nil {
				t.Fatalf("kubeadm init phase %s: %v\n%s", words, err, &stderr)
			}
			return out
		}
		for _, words := range []string{"certs all", "kubeconfig admin", "control-plane all", "etcd local", "kubelet-start"} {
			phase(words)
		}
		if i > 0 {
			continue
		}
		for document := range strings.SplitSeq(string(phase("addon coredns --print-manifest"))+"\n---\n"+string(phase("addon kube-proxy --print-manifest")), "\n---\n") {
			var object metav1.PartialObjectMetadata
			if yaml.Unmarshal([]byte(document), &object) == nil {
				c.objects[strings.ToLower(object.Kind)+"s/"+object.Name] = must(yaml.YAMLToJSON([]byte(document)))
			}
		}
	}
	c.addHost("w1", "10.0.0.21").write("var/lib/kubelet/config.yaml", c.hosts["cp1"].read("var/lib/kubelet/config.yaml"))
	return c
}

// start creates the processes that the files describe, and the API.
func (c *testCluster) start() {
	for _, h := range c.hosts {
		h.write("proc/1/cmdline", strings.Join(append([]string{"/usr/bin/kubelet", "--kubeconfig=/etc/kubernetes/kubelet.conf", "--config=/var/lib/kubelet/config.yaml"}, h.flags...), "\x00"))
		h.write("proc/1/environ", "PATH=/bin\x00KUBELET_KUBEADM_ARGS=--v=2\x00")
		h.write("proc/2/cmdline", "/usr/bin/containerd\x00")
		h.write("proc/2/environ", h.environ)
		for i, manifest := range must(filepath.Glob(h.root + "/etc/kubernetes/manifests/*.yaml")) {
			var pod corev1.Pod
			if yaml.Unmarshal(must(os.ReadFile(manifest)), &pod) == nil && len(pod.Spec.Containers) > 0 {
				h.write(fmt.Sprintf("proc/1%d/comm", i), pod.Name[:min(15, len(pod.Name))]+"\n")
				h.write(fmt.Sprintf("proc/1%d/cmdline", i), strings.Join(pod.Spec.Containers[0].Command, "\x00")+"\x00")
			}
		}
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := regexp.MustCompile(`.*/(kube-system|nodes)/`).ReplaceAllString(r.URL.Path, "")
		switch {
		case r.Method != http.MethodGet:
			c.t.Errorf("the import sent %s %s", r.Method, r.URL)
		case r.URL.Path == "/api/v1/nodes":
			_ = json.NewEncoder(w).Encode(corev1.NodeList{Items: c.nodes})
		case c.objects[name] == nil:
			http.NotFound(w, r)
		default:
			_, _ = w.Write(c.objects[name])
		}
	}))
	h := c.hosts["cp1"]
	pair := must(tls.X509KeyPair([]byte(h.read("etc/kubernetes/pki/apiserver.crt")), []byte(h.read("etc/kubernetes/pki/apiserver.key"))))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	c.t.Cleanup(server.Close)
	h.api = server.Listener.Addr().String()
}

func (c *testCluster) read(settings string) (*convert.Result, error) {
	c.start()
	parsed, diags := convert.ParseSettings("settings.hcl", []byte(settings), convert.Login{Address: "10.0.0.11"})
	if diags.HasErrors() {
		c.t.Fatal(diags)
	}
	result, err := Reader{Settings: parsed, Connect: func(_ context.Context, name string, _ netip.Addr) (Connection, error) {
		if name == "" {
			name = "cp1"
		}
		return c.hosts[name], nil
	}}.Read(c.t.Context())
	if err == nil {
		dir := c.t.TempDir()
		result.Verify(dir+"/inventory.hcl", inventory.Options{ReadFile: inventory.ReadFile}, must(pki.Open(dir+"/pki", pki.Options{})))
		c.t.Logf("%s\n%s", result.Inventory, strings.Join(result.Notes, "\n"))
	}
	return result, err
}
