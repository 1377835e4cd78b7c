package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/e2e/lab"
	"github.com/kinstall/kinstall/e2e/pulse"
	"github.com/kinstall/kinstall/provision/fleet"
)

const migrationGuide = "guides/migrate-from-kubeadm.md"

// migration is a kubeadm cluster with a workload, and a workstation that follows the guide.
type migration struct {
	*world
	asker   asker
	service string // the URL of the workload's Service
	token   string // a service account token from before the import
	objects string // the identities of the objects that must survive
}

const migratedWorkload = `apiVersion: v1
kind: Namespace
metadata: {name: writes}
---
apiVersion: v1
kind: Secret
metadata: {name: password}
stringData: {password: open-sesame}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: web
        image: kinstall.example/toolbox:1
        command: [sh, -c, "mkdir -p /www && hostname >/www/index.html && exec httpd -f -p 8080 -h /www"]
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
`

// newMigration installs a cluster with kubeadm, and starts the workload.
func newMigration(t *testing.T, w *world, c kubeadmCluster) *migration {
	t.Helper()
	m := &migration{world: w, asker: newAsker(t, w)}
	installKubeadm(t, w, c)
	w.create(t, migratedWorkload)
	w.awaitWorkloads(t, "default", "deployment/web")
	m.service = "http://" + w.mustKubectl(t, "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}") + "/"
	m.token = w.mustKubectl(t, "create", "token", "default", "--duration=2h")
	m.objects = m.identities(t)
	m.asker.place(t, c.workers[0])

	// The guide's commands find kinstall in PATH, and the SSH files in the home directory.
	home := t.TempDir()
	wrapper := filepath.Join(home, "kinstall")
	if err := errors.Join(
		os.Symlink(w.lab.OperatorDir(), filepath.Join(home, ".ssh")),
		os.WriteFile(wrapper, fmt.Appendf(nil, "#!/bin/sh\nHOME=%q exec %q \"$@\"\n", home, w.kinstall), 0o755),
	); err != nil {
		t.Fatal(err)
	}
	w.kinstall = wrapper
	return m
}

// identities lists the UIDs of the workload's objects and of the first nodes, and the IDs of the
// workload's containers.
func (m *migration) identities(t *testing.T) string {
	t.Helper()
	return m.mustKubectl(t, "get", "secrets,services,deployments,pods,serviceaccounts", "-o", `jsonpath={range .items[*]}{.kind} {.metadata.name} {.metadata.uid} {.status.containerStatuses[*].containerID}{"\n"}{end}`) +
		"\n" + m.mustKubectl(t, "get", "nodes", "shaolin", "wudang", "emei", "-o", "jsonpath={.items[*].metadata.uid}")
}

// follow runs the guide's first code block that contains the given words.
func (m *migration) follow(t *testing.T, words string) result {
	t.Helper()
	home, commands := filepath.Dir(m.kinstall), m.example(t, migrationGuide, words)
	r := m.exec(t, "env", "HOME="+home, "PATH="+home+":"+os.Getenv("PATH"), "sh", "-ec", commands)
	if r.code != 0 {
		t.Fatalf("%s: %s", commands, r)
	}
	t.Logf("%s: %s", strings.TrimSpace(commands), r.elapsed.Round(100*time.Millisecond))
	return r
}

// importCluster writes the inventory, and makes it use the lab's mirror.
func (m *migration) importCluster(t *testing.T) {
	t.Helper()
	r := m.follow(t, "kinstall import -out")
	if t.Log(r.stderr); strings.Contains(r.stderr, "derived it from the files") {
		t.Error("the import did not read the effective configuration")
	}
	m.extend(t, fmt.Sprintf("artifacts {\n  source = %q\n}\n", m.mirror.Dir))
	t.Logf("the inventory:\n%s", must(os.ReadFile(m.inventory)))
}

func (m *migration) extend(t *testing.T, blocks string) {
	t.Helper()
	m.write(t, string(must(os.ReadFile(m.inventory)))+"\n"+blocks)
}

// intact checks the workload, and the credentials from before the import.
func (m *migration) intact(t *testing.T) {
	t.Helper()
	if diff := cmp.Diff(m.objects, m.identities(t)); diff != "" {
		t.Errorf("objects or containers were replaced:\n%s", diff)
	}
	if got := m.mustKubectl(t, "get", "secret", "password", "-o", "go-template={{.data.password | base64decode}}"); got != "open-sesame" {
		t.Errorf("the Secret holds %q", got)
	}
	review := filepath.Join(t.TempDir(), "review.json")
	if err := os.WriteFile(review, fmt.Appendf(nil, `{"apiVersion":"authentication.k8s.io/v1","kind":"TokenReview","spec":{"token":%q}}`, m.token), 0o600); err != nil {
		t.Fatal(err)
	}
	if user := m.mustKubectl(t, "create", "-f", review, "-o", "jsonpath={.status.user.username}"); user != "system:serviceaccount:default:default" {
		t.Errorf("the old service account token belongs to %q", user)
	}
	// This needs the API server's access to the kubelet, the container's runtime, and cluster DNS.
	eventually(t, time.Minute, "a pod reaches the Service by its name", func() string {
		if r := m.kubectl(t, "exec", "deployment/web", "--", "fetch", "http://web.default.svc.cluster.local./"); !strings.HasPrefix(r.stdout, "web-") {
			return r.String()
		}
		return ""
	})
}

// watch starts a client of the workload's Service on a node, and writes through an API address with
// kubeadm's admin.conf. The returned function stops both, and checks that no request to the Service
// failed. It returns the result of the writes.
func (m *migration) watch(t *testing.T, node, server string) func() pulse.Seen {
	t.Helper()
	stopWrites := m.writes(t, m.kubeconfig, server)
	stopClient := m.asker.from(t, "the Service", node, "-", m.service)
	return func() pulse.Seen {
		t.Helper()
		stopClient().lossless(t)
		return stopWrites()
	}
}

// takeOver applies the imported inventory as the guide says, and checks the result.
func (m *migration) takeOver(t *testing.T) {
	t.Helper()
	shown := m.run(t, "plan", m.inventory).stdout
	t.Log(shown)
	for _, flag := range []string{"+ --kubelet-certificate-authority ", "~ --allocate-node-cidrs true → false", "+ tlsCertFile ", "~ --peer-key-file "} {
		if strings.Count(shown, flag) != 1 {
			t.Errorf("the plan does not show %q once", flag)
		}
	}
	if lines := strings.Count(shown, "\n"); lines > max(150, 31*len(m.load(t).Hosts)) {
		t.Errorf("the plan has %d lines", lines)
	}
	r := m.follow(t, "kinstall apply")
	t.Log(r.stdout[max(0, strings.LastIndex(r.stdout, "\nPlan: ")):])
	m.settles(t, time.Minute, "after the takeover")
	m.intact(t)
	if !slices.ContainsFunc(must(m.lab.Status()), func(machine lab.Status) bool {
		return m.ssh(t, machine.Name, "find /var -name 'etcd-*-before-takeover.db' || true") != ""
	}) {
		t.Error("there is no snapshot from before the takeover")
	}
}

// finalize ends the migration as the guide says.
func (m *migration) finalize(t *testing.T) {
	t.Helper()
	m.follow(t, "import -finalize")
	if r := m.kubectl(t, "-n", "kube-system", "get", "--ignore-not-found", "-o", "name", "daemonset/kube-proxy", "configmap/kubeadm-config", "configmap/kinstall-kubeadm"); r.code != 0 || r.stdout != "" {
		t.Errorf("kubeadm's objects: %s", r)
	}
	if r := m.run(t, "import", "-rollback", "-yes", m.inventory); r.code == 0 || !strings.Contains(r.stdout, "not possible") {
		t.Errorf("a rollback after finalizing: %s", r)
	}
	m.unchanged(t)
}

var (
	oneControlPlaneNode = kubeadmCluster{controlPlane: []string{"shaolin"}, workers: []string{"wudang", "emei"}}
	importMachines      = []string{"testdata/import.hcl", operatorPart}
)

// longestPause limits each outage of the API while the only control-plane node is taken over.
const longestPause = 30 * time.Second

// watchOnlyServer is like watch, for the API server of oneControlPlaneNode. The returned function
// waits for that server, and checks that none of its outages exceeded the limit.
func (m *migration) watchOnlyServer(t *testing.T, limit time.Duration) func() {
	t.Helper()
	done := m.watch(t, "wudang", "10.88.0.11:6443")
	return func() {
		t.Helper()
		eventually(t, limit, "the API is ready", func() string {
			if r := m.kubectl(t, "get", "--raw", "/readyz"); r.code != 0 {
				return r.String()
			}
			return ""
		})
		if pause := done().Away(); pause > limit {
			t.Errorf("the API was unavailable for %s", pause)
		}
	}
}

// TestImportAndGrow takes over a cluster with one control-plane node and no controlPlaneEndpoint.
// In `make test-import`, it then adds two control-plane nodes and a VIP, and cuts the power of the
// original node.
func TestImportAndGrow(t *testing.T) {
	w := newWorld(t, "import-grow", append(importMachines, "testdata/import-fourth.hcl", "testdata/import-fifth.hcl")...)
	foreign := string(must(os.ReadFile("testdata/import.hcl"))) + string(must(os.ReadFile(operatorPart)))
	m := newMigration(t, w, oneControlPlaneNode)
	const vip = "10.88.0.40:8443"
	tell(t, []chapter{
		{"a plan without an import", func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "foreign.hcl")
			if err := os.WriteFile(file, []byte(strings.Replace(foreign, "images =", "# images =", 1)), 0o644); err != nil {
				t.Fatal(err)
			}
			if r := m.run(t, "plan", file); r.code == 0 || !strings.Contains(r.stderr, "kinstall import -out inventory.hcl root@10.88.0.11") || strings.Contains(r.stdout+r.stderr, "rm ") {
				t.Error(r)
			}
		}},
		{"takeover", func(t *testing.T) {
			m.importCluster(t)
			defer m.watchOnlyServer(t, longestPause)()
			m.takeOver(t)
		}},
		{"finalize", m.finalize},
		{"three control-plane nodes", func(t *testing.T) {
			partOf(t, "import")
			m.extend(t, m.example(t, migrationGuide, "load_balancer"))
			defer m.watchOnlyServer(t, longestPause)()
			m.follow(t, "kinstall kubeconfig")
			m.settles(t, time.Minute, "after growing")
			m.intact(t)
		}},
		{"power of the original node", func(t *testing.T) {
			partOf(t, "import")
			done := m.watch(t, "wudang", vip)
			if err := m.lab.Stop(t.Context(), "shaolin"); err != nil {
				t.Fatal(err)
			}
			took := eventually(t, time.Minute, "the API accepts a write at the VIP", func() string {
				if r := m.kubectl(t, "--server", "https://"+vip, "annotate", "--overwrite", "namespace", "writes", "power=off"); r.code != 0 {
					return r.String()
				}
				return ""
			})
			t.Logf("kubeadm's admin.conf works at the VIP %s after the power cut", took.Round(100*time.Millisecond))
			eventually(t, 3*time.Minute, "a new controller manager notices the power cut", func() string {
				if r := m.kubectl(t, "--server", "https://"+vip, "get", "node/shaolin"); !strings.Contains(r.stdout, "NotReady") {
					return r.String()
				}
				return ""
			})
			done()
		}},
	})
}

// kubeadmFiles prints the digest, mode and owner of the files that a rollback must restore.
const kubeadmFiles = `find /etc/kubernetes /etc/containerd /etc/systemd/system /etc/hosts /etc/sysctl.d /var/lib/kubelet/config.yaml /var/lib/kubelet/pki/kubelet.* /opt/cni/bin -type f | sort |
while read -r file; do echo "$(sha256sum "$file") $(stat -c '%a %U' "$file")"; done; ls -d /var/lib/kinstall /etc/systemd/system/kubelet.service.d 2>/dev/null || true`

// TestImportInterrupted kills the takeover at each stage and resumes it. It then rolls it back,
// also with an interruption, and checks that kubeadm accepts the cluster.
func TestImportInterrupted(t *testing.T) {
	partOf(t, "import")
	m := newMigration(t, newWorld(t, "import-interrupted", importMachines...), oneControlPlaneNode)
	all := []string{"shaolin", "wudang", "emei"}
	files := func(t *testing.T) map[string][]string {
		found := map[string][]string{}
		for _, host := range all {
			found[host] = strings.Split(m.ssh(t, host, kubeadmFiles), "\n")
		}
		return found
	}
	before := files(t)
	m.importCluster(t)
	// The commands wait for the lock, because a script of the killed command may still hold it.
	kill := func(t *testing.T, command []string, moments ...string) {
		for _, moment := range moments {
			b := m.begin(t, append(command, "-yes", "-lock-timeout", "2m", m.inventory)...)
			on := holds(t, m.world, b, 4*time.Minute, all, moment)
			b.kill(t)
			t.Logf("killed after %s: %s on %s", time.Since(b.begin).Round(100*time.Millisecond), moment, on)
		}
	}
	const manifests = "/etc/kubernetes/manifests/"
	apply := []string{"apply"}
	tell(t, []chapter{
		{"killed up to the API server", func(t *testing.T) {
			defer m.watchOnlyServer(t, longestPause)()
			kill(t, apply, "test -e /var/lib/kinstall/originals/list", "test -e /etc/systemd/system/containerd.service",
				"test -e /etc/systemd/system/kubelet.service", "grep -qs kinstall.io/inputs "+manifests+"kube-apiserver.yaml")
		}},
		{"etcd fails and returns to kubeadm", func(t *testing.T) {
			defer m.watchOnlyServer(t, 3*time.Minute)() // the API is down until the health check fails
			const bad = "etcd {\n  args = { log-level = \"loud\" }"
			m.edit(t, "etcd {", bad)
			if r := m.run(t, "apply", "-yes", "-lock-timeout", "2m", m.inventory); r.code == 0 || !strings.Contains(r.stderr, "was rolled back") {
				t.Fatal(r)
			}
			m.ssh(t, "shaolin", "test -e "+manifests+"etcd.yaml && ! systemctl -q is-active etcd.service")
			m.edit(t, bad, "etcd {")
		}},
		{"killed from etcd on", func(t *testing.T) {
			defer m.watchOnlyServer(t, longestPause)()
			kill(t, apply, "test -e "+manifests+"kube-apiserver.yaml -a ! -e "+manifests+"etcd.yaml",
				"grep -qs kinstall.io/inputs "+manifests+"kube-scheduler.yaml "+manifests+"kube-controller-manager.yaml", "test -e /etc/systemd/system/kube-proxy.service")
			m.apply(t, "-lock-timeout", "2m")
			m.settles(t, time.Minute, "after the takeover")
			m.intact(t)
		}},
		{"rollback", func(t *testing.T) {
			defer m.watchOnlyServer(t, longestPause)()
			kill(t, []string{"import", "-rollback"}, "grep -qs kubeadm.kubernetes.io "+manifests+"kube-apiserver.yaml")
			for _, host := range all {
				m.ssh(t, host, "flock -w 120 "+fleet.LockPath+" flock -w 120 "+fleet.LockPath+".writers true")
			}
			m.follow(t, "import -rollback")
			if diff := cmp.Diff(before, files(t)); diff != "" {
				t.Errorf("files differ after the rollback:\n%s", diff)
			}
			m.awaitWorkloads(t, "kube-system", "daemonset/kube-proxy", "deployment/coredns")
			m.intact(t)
			// The lab's CoreDNS is newer than the versions that kubeadm knows.
			t.Log(m.ssh(t, "shaolin", "kubeadm upgrade plan v"+components.Default().Kubernetes+" --ignore-preflight-errors=CoreDNSUnsupportedPlugins,CoreDNSMigration 2>&1"))
			if r := m.mustRun(t, "import", "-rollback", "-yes", m.inventory); !strings.Contains(r.stdout, "Nothing to roll back") {
				t.Error(r)
			}
		}},
	})
}

// customized is a cluster behind a load balancer, with encrypted Secrets, an audit policy, and
// additional flags and mounts.
var customized = kubeadmCluster{
	controlPlane: masters, workers: []string{"huashan"},
	config: `controlPlaneEndpoint: 10.88.0.14:8443
apiServer:
  certSANs: [api.example.com]
  extraArgs:
  - {name: encryption-provider-config, value: /etc/kubernetes/enc/config.yaml}
  - {name: audit-policy-file, value: /etc/kubernetes/audit/policy.yaml}
  - {name: audit-log-path, value: /var/log/audit/kubernetes.log}
  - {name: event-ttl, value: 2h}
  extraVolumes:
  - {name: enc, hostPath: /etc/kubernetes/enc, mountPath: /etc/kubernetes/enc, readOnly: true}
  - {name: audit, hostPath: /etc/kubernetes/audit, mountPath: /etc/kubernetes/audit, readOnly: true}
  - {name: audit-log, hostPath: /var/log/audit, mountPath: /var/log/audit, pathType: DirectoryOrCreate}
  - {name: site, hostPath: /srv/site, mountPath: /site, readOnly: true}
controllerManager:
  extraArgs: [{name: terminated-pod-gc-threshold, value: "500"}]
`,
	files: map[string]string{
		"/srv/site/notice": "of this site\n",
		"/etc/kubernetes/audit/policy.yaml": `apiVersion: audit.k8s.io/v1
kind: Policy
rules:
- {level: Metadata, resources: [{resources: [secrets]}]}
- {level: None}
`,
		"/etc/kubernetes/enc/config.yaml": `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aescbc:
      keys:
      - {name: key2, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}
      - {name: key1, secret: ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA=}
  - identity: {}
`,
	},
}

// siteBalancer starts HAProxy in front of the three API servers.
const siteBalancer = `set -e
export DEBIAN_FRONTEND=noninteractive
apt-get -qq update; apt-get -qq -y install haproxy >/dev/null
cat >/etc/haproxy/haproxy.cfg <<END
defaults
  mode tcp
  retries 3
  option redispatch 1
  timeout connect 2s
  timeout client 1h
  timeout server 1h
listen api
  bind :8443
  option httpchk GET /readyz
  default-server check check-ssl verify none inter 1s fall 1 rise 2
  server shaolin 10.88.0.11:6443
  server wudang 10.88.0.12:6443
  server emei 10.88.0.13:6443
END
systemctl enable --quiet haproxy; systemctl restart haproxy`

// TestImportHighlyAvailable takes over a customized cluster with three control-plane nodes. No API
// request fails, and the customizations stay in effect.
func TestImportHighlyAvailable(t *testing.T) {
	partOf(t, "import")
	w := newWorld(t, "import-available", append(importMachines, "testdata/import-fourth.hcl")...)
	w.ssh(t, "huashan", siteBalancer)
	m := newMigration(t, w, customized)
	corefile := m.mustKubectl(t, "-n", "kube-system", "get", "configmap", "coredns", "-o", "jsonpath={.data.Corefile}")
	m.mustKubectl(t, "-n", "kube-system", "patch", "configmap", "coredns", "-p", fmt.Sprintf(`{"data":{"Corefile":%q}}`,
		corefile+"\ncorp.example:53 {\n    errors\n    cache 30\n    forward . 10.88.0.53\n}\n"))
	tell(t, []chapter{
		{"takeover", func(t *testing.T) {
			m.importCluster(t)
			done := m.watch(t, "huashan", "10.88.0.14:8443")
			m.takeOver(t)
			for _, lost := range done().Lost {
				t.Errorf("an API request failed: %s", lost)
			}
		}},
		{"customizations", func(t *testing.T) {
			if got := m.mustKubectl(t, "-n", "kube-system", "get", "configmap", "coredns", "-o", "jsonpath={.data.Corefile}"); !strings.Contains(got, "10.88.0.53") {
				t.Errorf("the Corefile:\n%s", got)
			}
			m.mustKubectl(t, "--server", "https://10.88.0.11:6443", "--tls-server-name", "api.example.com", "create", "secret", "generic", "later", "-n", "writes", "--from-literal=word=later-word")
			m.ssh(t, "shaolin", `set -ex
server=$(pidof kube-apiserver)
grep -qa -e --event-ttl=2h /proc/$server/cmdline
grep -qa -e --terminated-pod-gc-threshold=500 /proc/$(pidof kube-controller-manager)/cmdline
test -e /proc/$server/root/site/notice
timeout 10 sh -c 'until grep -q "\"name\":\"later\"" /var/log/audit/kubernetes.log; do sleep 0.2; done'
cd /etc/kubernetes/pki
etcdctl --cacert etcd/ca.crt --cert apiserver-etcd-client.crt --key apiserver-etcd-client.key get /registry/secrets/writes/later | grep -qa k8s:enc:aescbc:v1:key2:`)
		}},
		{"a rollback is possible", func(t *testing.T) {
			if r := m.run(t, "import", "-rollback", "-dry-run", m.inventory); r.code != 0 || !strings.Contains(r.stdout, "return etcd.service") {
				t.Errorf("%s", r)
			}
		}},
		{"finalize", m.finalize},
	})
}

// TestImportAndUpgrade upgrades a cluster that was taken over, and restores a backup of it.
func TestImportAndUpgrade(t *testing.T) {
	partOf(t, "import")
	buildPrevious(t)
	previous := kubeadmCluster{version: components.Previous().Kubernetes, controlPlane: []string{"shaolin"}, workers: []string{"wudang", "emei"}}
	m := newMigration(t, newWorld(t, "import-upgrade", importMachines...), previous)
	tell(t, []chapter{
		{"takeover", func(t *testing.T) {
			m.importCluster(t)
			m.takeOver(t)
		}},
		{"backup and restore", func(t *testing.T) {
			m.mustRun(t, "backup", m.inventory, "-no-encryption", "-out", "backup.tar")
			m.mustKubectl(t, "delete", "secret", "password")
			m.mustRun(t, "restore", m.inventory, "backup.tar", "-yes")
			m.settles(t, 2*time.Minute, "after the restore")
			m.intact(t)
		}},
		{"upgrade", func(t *testing.T) {
			m.edit(t, `"`+previous.version+`"`, `"`+components.Default().Kubernetes+`"`)
			if r := m.apply(t); !strings.Contains(r.stdout, "a rollback to kubeadm is not possible after") {
				t.Errorf("the plan has no warning: %s", r)
			}
			m.settles(t, 2*time.Minute, "after the upgrade")
			m.awaitWorkloads(t, "default", "deployment/web")
			m.objects = m.identities(t) // the upgrade has drained the nodes
			m.intact(t)
		}},
		{"finalize", m.finalize},
	})
}
