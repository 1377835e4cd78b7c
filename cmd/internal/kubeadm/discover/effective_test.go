package discover

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
)

// notes checks that each text is in a note. The import must note no other change of a setting.
func notes(t *testing.T, r *convert.Result, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !slices.ContainsFunc(r.Notes, func(note string) bool { return strings.Contains(note, want) }) {
			t.Errorf("no note has %q", want)
		}
	}
	for _, note := range r.Notes {
		if strings.HasPrefix(note, "The takeover changes") && !slices.ContainsFunc(wanted, func(want string) bool { return strings.Contains(note, want) }) {
			t.Errorf("unexpected note: %s", note)
		}
	}
}

// realContainerd gives all hosts the lab's containerd, and the complete default configuration with one
// changed line, as most guides do. The sed script changes what containerd prints, as another build would.
func realContainerd(t *testing.T, build string) *testCluster {
	archives, _ := filepath.Glob(filepath.Join(must(os.UserCacheDir()), "kinstall/lab/mirror/github.com/containerd/containerd/releases/download/*/*-amd64.tar.gz"))
	if len(archives) == 0 {
		t.Skip("needs containerd in the lab's mirror")
	}
	c, dir := newCluster(t, "1.37", 1, podSubnet, nil), t.TempDir()
	must(exec.Command("tar", "-C", dir, "-xzf", archives[0], "bin/containerd").Output())
	for _, h := range c.hosts {
		h.write("proc/2/exe", "#!/bin/sh\ncd "+h.root+"/etc/containerd\nsed s,/etc/containerd/conf.d,conf.d, config.toml >relative.toml\n"+
			dir+"/bin/containerd --config $PWD/relative.toml \"$@\" | sed \""+build+"\"\n")
		h.write("etc/containerd/config.toml", string(must(exec.Command(h.root+"/proc/2/exe", "config", "default").Output())))
		h.replace("etc/containerd/config.toml", "SystemdCgroup = false", "SystemdCgroup = true")
	}
	return c
}

func TestEffectiveContainerd(t *testing.T) {
	const dropIn, imports = "/etc/containerd/conf.d/x.toml", "imports = ['/etc/containerd/conf.d/*.toml']"
	const downloads = "[plugins.'io.containerd.cri.v1.images']\nmax_concurrent_downloads = 17\n"
	for name, c := range map[string]struct {
		build, dropIn string
		unread        bool
		settings      string // with single spaces
		note          string
	}{
		"defaults": {},
		"Debian's CNI directory": {build: "s,/opt/cni/bin,/usr/lib/cni,",
			settings: `{ plugins = { "io.containerd.cri.v1.runtime" = { cni = { bin_dirs = ["/usr/lib/cni"] } } } }`, note: "containerd uses [/usr/lib/cni] on the host"},
		"a drop-in that is read":     {dropIn: "version = 3\n" + downloads, settings: `{ imports = ["/etc/containerd/conf.d/*.toml"] }`, note: "containerd keeps reading " + dropIn},
		"a drop-in of version 4":     {dropIn: "version = 4\n" + downloads, settings: `{ plugins = { "io.containerd.cri.v1.images" = { max_concurrent_downloads = 17 } } }`, note: "no longer reads"},
		"a drop-in that is not read": {dropIn: "version = 3\n" + downloads, unread: true, note: "containerd does not read " + dropIn},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := realContainerd(t, c.build)
			for _, h := range cluster.hosts {
				if c.dropIn != "" {
					h.write(dropIn, c.dropIn)
				}
				if c.unread {
					h.replace("etc/containerd/config.toml", imports, "imports = []") // the nodes report 2.3.9, which imports by default
				}
			}
			r := must(cluster.read(""))
			if c.settings != "" {
				check(t, r, nil, "settings = "+c.settings+" }")
			} else if check(t, r, nil); bytes.Contains(r.Inventory, []byte("settings")) {
				t.Error("the inventory has settings")
			}
			notes(t, r, slices.DeleteFunc([]string{c.note}, func(note string) bool { return note == "" })...)
		})
	}
}

func TestKubeletFileWasEditedAfterTheStart(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet, nil)
	w := c.hosts["w1"]
	started := w.read("var/lib/kubelet/config.yaml") + "maxPods: 110\npodPidsLimit: 1\nshutdownGracePeriodByPodPriority: []\n"
	c.objects["w1/proxy/configz"] = []byte(`{"kubeletconfig":` + string(must(yaml.YAMLToJSON([]byte(started)))) + "}")
	w.write("var/lib/kubelet/config.yaml", w.read("var/lib/kubelet/config.yaml")+"maxPods: 50\npodPidsLimit: 2\n")
	w.flags = []string{"--pod-pids-limit=1"}
	notes(t, must(c.read("")), `the kubelet's maxPods from "110" to "50"`, "did not get the effective configuration of every kubelet")
}

func TestLabelsOfControllers(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet, nil)
	n := &c.nodes[1]
	for manager, key := range map[string]string{"nfd-master": "nvidia.com/cuda.driver.major", "kubectl-label": "rack", "kubelet": "size"} {
		var entry metav1.ManagedFieldsEntry
		if err := yaml.Unmarshal([]byte("manager: "+manager+"\nfieldsV1: {'f:metadata': {'f:labels': {'f:"+key+"': {}}}}"), &entry); err != nil {
			t.Fatal(err)
		}
		n.Labels[key], n.ManagedFields = "570", append(n.ManagedFields, entry)
	}
	r := must(c.read(""))
	check(t, r, nil, `labels = { rack = "570" size = "570" }`)
	notes(t, r, "labels that nfd-master maintains")
}

func TestSmallChangesAreNoted(t *testing.T) {
	c := newCluster(t, "1.37", 3, podSubnet+"etcd: {local: {extraArgs: [{name: listen-metrics-urls, value: 'http://0.0.0.0:2381'}]}}\n", nil)
	c.hosts["w1"].write("containerd.service", "[Service]\nLimitCORE=infinity\nLimitNOFILE=infinity\n")
	c.hosts["w1"].write("etc/systemd/system/containerd.service.d/files.conf", "LimitNOFILE=65536\n")
	c.objects["services"] = must(yaml.YAMLToJSON([]byte(`items:
- {metadata: {name: prometheus-etcd}, spec: {selector: {component: etcd}}}
- {metadata: {name: prometheus-proxy}, spec: {selector: {k8s-app: kube-proxy}}}
- {metadata: {name: prometheus-scheduler}, spec: {selector: {component: kube-scheduler}}}
- {metadata: {name: prometheus-kubelet}}`)))
	r := must(c.read(""))
	check(t, r, nil)
	notes(t, r, "prometheus-etcd loses", "prometheus-proxy loses", "LimitCORE=infinity", "no longer on all addresses", "installs HAProxy")
	if n := strings.Count(strings.Join(r.Notes, ""), "loses its endpoints"); n != 2 {
		t.Errorf("%d Services lose their endpoints", n)
	}
}

func TestOfficialImagesIncludeTheSandbox(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet+"imageRepository: registry.example.com/k8s\n", nil)
	for _, h := range c.hosts {
		h.write("etc/containerd/config.toml", h.read("etc/containerd/config.toml")+"[plugins.'io.containerd.grpc.v1.cri']\nsandbox_image = 'registry.example.com/k8s/pause:3.10'\n")
	}
	check(t, must(c.read("")), []string{"image-repository"}, `sandbox_image = "registry.k8s.io/pause:3.10"`)
}

func TestEnvAndRequests(t *testing.T) {
	c := newCluster(t, "1.37", 1, podSubnet+`etcd: {local: {extraEnvs: [{name: GOGC, value: "50"}]}}
apiServer: {extraEnvs: [{name: HTTPS_PROXY, value: "http://proxy.example.com:3128"}, {name: NO_PROXY, value: ".svc,10.0.0.0/8"}]}
`, nil)
	c.hosts["cp1"].replace("etc/kubernetes/manifests/kube-scheduler.yaml", "cpu: 100m", "cpu: 500m\n        memory: 1Gi")
	c.hosts["cp1"].replace("etc/kubernetes/manifests/etcd.yaml", "cpu: 100m", "cpu: 500m")
	r := must(c.read(""))
	check(t, r, nil, `env = { GOGC = "50" }`, `env = { HTTPS_PROXY = "http://proxy.example.com:3128" NO_PROXY = ".svc,10.0.0.0/8" }`, `scheduler { requests = { cpu = "500m" memory = "1Gi" } }`)
	notes(t, r, "systemReserved")
}
