package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
)

// TestBenchmarkInstall measures the installation time of kinstall and of kubeadm, on the same
// machines in one run. It logs the measurements and does not fail on slow results.
func TestBenchmarkInstall(t *testing.T) {
	partOf(t, "bench")
	w := newWorld(t, "bench", kubernetes("cluster")...)

	busy := processorTime(t)
	first := w.apply(t, "-json")
	ours, ourWork := first.elapsed, busy()
	t.Logf("kinstall from bare machines: %s", timeline(t, first))
	noop := w.apply(t)
	report := lastReport(t, w.apply(t, "-json").stdout)

	placeReleases := saveReleases(t, w)

	// Recreate the same machines for kubeadm. The time to prepare them is not measured. The
	// preparation installs the binaries, the images and the CNI configuration, and starts
	// containerd.
	recreateMachines(t, w)
	k := kubeadm{w: w, version: components.Default().Kubernetes}
	for i, host := range masters {
		k.prepare(t, host, i)
	}
	busy = processorTime(t)
	theirs := []time.Duration{k.init(t), k.join(t, "wudang"), k.join(t, "emei")}
	total := theirs[0] + theirs[1] + theirs[2]
	begin := time.Now()
	eventually(t, 5*time.Minute, "kubeadm's nodes are Ready", func() string {
		out := w.ssh(t, "shaolin", "kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes --no-headers 2>&1 || true")
		if strings.Count(out, " Ready") == 3 {
			return ""
		}
		return "the nodes: " + out
	})
	settling, theirWork := time.Since(begin), busy()

	seconds := func(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
	t.Logf("kinstall: four bare machines to pods that reach each other, binaries and images uploaded on the way: %s, %d execs",
		seconds(ours), lastReport(t, first.stdout).Execs)
	t.Logf("kubeadm: three prepared machines, init + join + join: %s + %s + %s = %s; all Ready %s later",
		seconds(theirs[0]), seconds(theirs[1]), seconds(theirs[2]), seconds(total), seconds(settling))
	compare := func(start string, took, work time.Duration) {
		t.Logf("ratio kinstall/kubeadm from %s: %.2f (%s against %s); processor time: %.2f (%s against %s)", start,
			took.Seconds()/(total+settling).Seconds(), seconds(took), seconds(total+settling),
			work.Seconds()/theirWork.Seconds(), seconds(work), seconds(theirWork))
	}
	compare("bare machines", ours, ourWork)
	t.Logf("kinstall, second apply without changes: %s, %d connections, %d execs (the lock's included)",
		seconds(noop.elapsed), report.Connections, report.Execs)

	recreateMachines(t, w)
	placeReleases()
	busy = processorTime(t)
	prepared := w.apply(t, "-json")
	compare("binaries and images in place", prepared.elapsed, busy())
	t.Logf("kinstall with binaries and images in place: %s", timeline(t, prepared))
	if strings.Contains(prepared.stdout, `"uploading `) {
		t.Errorf("kinstall uploaded files that were in place:\n%s", prepared.stdout)
	}
}

func recreateMachines(t *testing.T, w *world) {
	t.Helper()
	if err := w.lab.Down(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := w.lab.Up(t.Context(), w.machines(t)); err != nil {
		t.Fatal(err)
	}
}

// processorTime returns a function that reports how long the processors have been busy since the
// call. That includes the lab's machines, the workstation, and any unrelated process.
func processorTime(t *testing.T) func() time.Duration {
	read := func() time.Duration {
		var user, nice, system, idle, waiting, hard, soft time.Duration
		if _, err := fmt.Sscanf(string(must(os.ReadFile("/proc/stat"))), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &waiting, &hard, &soft); err != nil {
			t.Fatal(err)
		}
		return (user + nice + system + hard + soft) * 10 * time.Millisecond // USER_HZ is 100
	}
	begin := read()
	return func() time.Duration { return read() - begin }
}

// saveReleases saves the binaries and images from each host of an installed cluster, together with
// their records in the host's state file. The returned function copies them to new machines, so
// that the next installation has nothing to upload.
func saveReleases(t *testing.T, w *world) (place func()) {
	t.Helper()
	dir, k := t.TempDir(), kubeadm{w: w}
	states := map[string]fact.State{}
	for _, host := range nodes {
		state := must(fact.ParseState([]byte(w.ssh(t, host, "cat "+fact.StatePath))))
		var files, images []string
		for id, record := range state.Resources {
			switch id := resource.ID(id); id.Kind() {
			case resource.KindArtifact:
				files = slices.AppendSeq(files, maps.Keys(record.Files))
			case resource.KindImage:
				images = append(images, id.Name())
			default:
				delete(state.Resources, string(id))
			}
		}
		states[host] = state
		archive := must(os.Create(filepath.Join(dir, host)))
		// Without --local, ctr can exit before containerd has streamed the end of the archive.
		save := w.lab.SSH(t.Context(), host, "ctr -n k8s.io images export --local /root/images.tar "+shell.Join(images...)+" >&2 && tar -cPf - /root/images.tar "+shell.Join(files...))
		save.Stdout, save.Stderr = archive, t.Output()
		if err := errors.Join(save.Run(), archive.Close()); err != nil {
			t.Fatalf("%s: %v", host, err)
		}
	}
	return func() {
		for host, state := range states {
			k.send(t, host, filepath.Join(dir, host), "/root/releases.tar")
			k.write(t, host, fact.StatePath, string(must(json.Marshal(state))))
			w.ssh(t, host, `set -e
tar -xPf /root/releases.tar
containerd </dev/null >/dev/null 2>&1 &
timeout 60 sh -c 'until ctr version; do sleep 0.1; done' >/dev/null 2>&1
ctr -n k8s.io images import --local /root/images.tar >/dev/null
kill $! && wait
rm /root/releases.tar /root/images.tar
sync`)
		}
	}
}

// lastReport parses the report at the end of the output of apply -json.
func lastReport(t *testing.T, printed string) (report struct{ Connections, Execs int }) {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(printed), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &report); err != nil {
		t.Fatal(err)
	}
	return report
}

// The type kubeadm runs the kubeadm command over SSH, on one node at a time, as kubeadm's
// documentation describes.
type kubeadm struct {
	w          *world
	version    string // the Kubernetes version
	joinScript string // the join command for a worker
}

// The function mirrored returns the path of a file in the lab's download mirror.
func mirrored(w *world, format string, args ...any) string {
	return filepath.Join(w.mirror.Dir, fmt.Sprintf(format, args...))
}

// send copies a file to a machine.
func (k *kubeadm) send(t *testing.T, host, from, to string) {
	t.Helper()
	file, err := os.Open(from)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	command := k.w.lab.SSH(t.Context(), host, "mkdir -p $(dirname "+to+") && cat > "+to)
	command.Stdin = file
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %s: %v\n%s", host, to, err, out)
	}
}

func (k *kubeadm) write(t *testing.T, host, to, content string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "content")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	k.send(t, host, file, to)
}

const (
	benchContainerd = `version = 3
[plugins."io.containerd.cri.v1.images".pinned_images]
  sandbox = "registry.k8s.io/pause:%s"
[plugins."io.containerd.cri.v1.runtime"]
  restrict_oom_score_adj = true
[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"
`
	benchContainerdUnit = `[Service]
Type=notify
ExecStart=/usr/local/bin/containerd
Delegate=yes
KillMode=process
`
	benchKubeletUnit = `[Service]
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
ExecStart=/usr/local/bin/kubelet --kubeconfig=/etc/kubernetes/kubelet.conf --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS
Restart=always
RestartSec=1
[Install]
WantedBy=multi-user.target
`
	benchConfig = `apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
bootstrapTokens: [{token: abcdef.0123456789abcdef}]
certificateKey: 1fce5d24e8a1ba2f0a1e7ba04b1d5d8d0a6f9f4c6d6b1f6f3a8d6c1e0b9a8f7e
nodeRegistration: {criSocket: "unix:///run/containerd/containerd.sock", imagePullPolicy: Never}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v%s
controlPlaneEndpoint: 10.88.0.11:6443
networking: {podSubnet: 10.244.0.0/16}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
# The machines share the host's disk, see testdata/sandbox-nodes.hcl.
evictionHard: {imagefs.available: "0%%", memory.available: 100Mi, nodefs.available: "0%%", nodefs.inodesFree: "0%%"}
imageGCHighThresholdPercent: 100
`
)

// prepare installs kubeadm's prerequisites on a machine.
func (k *kubeadm) prepare(t *testing.T, host string, index int) {
	t.Helper()
	v := components.Default()
	for _, name := range []string{"kubelet", "kubeadm", "kubectl"} {
		k.send(t, host, k.binary(name), "/usr/local/bin/"+name)
	}
	k.send(t, host, mirrored(k.w, "github.com/containerd/containerd/releases/download/v%s/containerd-%s-linux-amd64.tar.gz", v.Containerd, v.Containerd), "/root/containerd.tar.gz")
	k.send(t, host, mirrored(k.w, "github.com/containernetworking/plugins/releases/download/v%s/cni-plugins-linux-amd64-v%s.tgz", v.CNI, v.CNI), "/root/cni.tgz")
	k.send(t, host, mirrored(k.w, "github.com/opencontainers/runc/releases/download/v%s/runc.amd64", v.Runc), "/usr/local/sbin/runc")
	k.write(t, host, "/etc/containerd/config.toml", fmt.Sprintf(benchContainerd, v.Pause))
	k.write(t, host, "/etc/systemd/system/containerd.service", benchContainerdUnit)
	k.write(t, host, "/etc/systemd/system/kubelet.service", benchKubeletUnit)
	k.write(t, host, "/etc/cni/net.d/10-bridge.conflist", fmt.Sprintf(`{"cniVersion":"1.0.0","name":"bridge","plugins":[{"type":"bridge","bridge":"cni0","isGateway":true,"ipam":{"type":"host-local","ranges":[[{"subnet":"10.244.%d.0/24"}]],"routes":[{"dst":"0.0.0.0/0"}]}}]}`, index))
	k.w.ssh(t, host, `set -e
chmod 755 /usr/local/bin/* /usr/local/sbin/runc
mkdir -p /opt/cni/bin /etc/kubernetes/manifests
tar -xzf /root/containerd.tar.gz -C /usr/local; tar -xzf /root/cni.tgz -C /opt/cni/bin
sysctl -qw net.ipv4.ip_forward=1
systemctl daemon-reload; systemctl enable kubelet.service; systemctl start containerd.service`)
	for _, archive := range []string{"registry.k8s.io/pause/" + v.Pause + ".tar", "registry.k8s.io/coredns/coredns/v" + v.CoreDNS + ".tar"} {
		k.load(t, host, mirrored(k.w, "%s", archive))
	}
	k.load(t, host, etcdImage(t, k.w))
	k.images(t, host)
	k.write(t, host, "/root/kubeadm.yaml", fmt.Sprintf(benchConfig, k.version))
}

// The method binary returns the path of a Kubernetes binary in the mirror.
func (k *kubeadm) binary(name string) string {
	return mirrored(k.w, "dl.k8s.io/release/v%s/bin/linux/amd64/%s", k.version, name)
}

// The method images loads the control-plane images on a machine, and tags all images with the names
// that kubeadm expects.
func (k *kubeadm) images(t *testing.T, host string) {
	t.Helper()
	v := components.Default()
	for _, name := range []string{"kube-apiserver.tar", "kube-controller-manager.tar", "kube-scheduler.tar"} {
		k.load(t, host, k.binary(name))
	}
	k.w.ssh(t, host, fmt.Sprintf(`set -e
tag() { ctr -n k8s.io images tag --force "$1" "$2" >/dev/null; }
for image in $(kubeadm config images list --kubernetes-version v%[1]s 2>/dev/null); do
	case $image in
	*/kube-proxy:*) ;;
	*/kube-*) tag "${image%%%%:*}-amd64:v%[1]s" "$image" ;;
	*/etcd:*) tag registry.k8s.io/etcd:bench "$image" ;;
	*/coredns:*) tag registry.k8s.io/coredns/coredns:v%[2]s "$image" || true ;;
	*/pause:*) tag registry.k8s.io/pause:%[3]s "$image" || true ;;
	esac
done`, k.version, v.CoreDNS, v.Pause))
}

func (k *kubeadm) load(t *testing.T, host, archive string) {
	t.Helper()
	k.send(t, host, archive, "/root/image.tar")
	k.w.ssh(t, host, "ctr -n k8s.io images import --local /root/image.tar >/dev/null && rm /root/image.tar")
}

// etcdImage packs the mirror's etcd into an image, since kubeadm runs it as a pod.
func etcdImage(t *testing.T, w *world) string {
	t.Helper()
	version := components.Default().Etcd
	dir := t.TempDir()
	release := mirrored(w, "github.com/etcd-io/etcd/releases/download/v%s/etcd-v%s-linux-amd64.tar.gz", version, version)
	pack := exec.Command("sh", "-c", `set -e; mkdir -p root/usr/local/bin && tar -xzf "$1" -C root/usr/local/bin --strip-components=1 && tar -C root -cf layer.tar usr`, "sh", release)
	pack.Dir = dir
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	layer, err := tarball.LayerFromFile(filepath.Join(dir, "layer.tar"))
	if err != nil {
		t.Fatal(err)
	}
	image, err := mutate.AppendLayers(empty.Image, layer)
	if err != nil {
		t.Fatal(err)
	}
	image, err = mutate.ConfigFile(image, &v1.ConfigFile{Architecture: "amd64", OS: "linux", RootFS: must(image.ConfigFile()).RootFS, Config: v1.Config{Env: []string{"PATH=/usr/local/bin"}}})
	if err != nil {
		t.Fatal(err)
	}
	tag, err := name.NewTag("registry.k8s.io/etcd:bench")
	if err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(dir, "etcd.tar")
	if err := tarball.WriteToFile(archive, tag, image); err != nil {
		t.Fatal(err)
	}
	return archive
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

const ignored = "--ignore-preflight-errors=all"

func (k *kubeadm) timed(t *testing.T, host, script string) (string, time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	begin := time.Now()
	out, err := k.w.lab.SSH(ctx, host, script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %s: %v\n%s", host, script, err, out)
	}
	return string(out), time.Since(begin)
}

func (k *kubeadm) init(t *testing.T) time.Duration {
	out, took := k.timed(t, "shaolin", "kubeadm init --config /root/kubeadm.yaml --upload-certs --skip-phases=addon/kube-proxy "+ignored)
	_, after, found := strings.Cut(out, "kubeadm join")
	if !found {
		t.Fatalf("kubeadm init names no join command:\n%s", out)
	}
	_, hash, found := strings.Cut(after, "--discovery-token-ca-cert-hash ")
	if !found {
		t.Fatalf("kubeadm init names no hash:\n%s", out)
	}
	k.joinScript = "kubeadm join 10.88.0.11:6443 --token abcdef.0123456789abcdef --discovery-token-ca-cert-hash " + strings.Fields(hash)[0] + " " + ignored
	return took
}

// The method join adds a control-plane node to the cluster, and returns how long that took.
func (k *kubeadm) join(t *testing.T, host string) time.Duration {
	_, took := k.timed(t, host, k.joinScript+" --control-plane --certificate-key 1fce5d24e8a1ba2f0a1e7ba04b1d5d8d0a6f9f4c6d6b1f6f3a8d6c1e0b9a8f7e")
	return took
}

func (k *kubeadm) joinWorker(t *testing.T, host string) time.Duration {
	_, took := k.timed(t, host, k.joinScript)
	return took
}
