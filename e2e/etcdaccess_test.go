package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

// etcdctlWith returns an etcdctl command that uses one of the host's certificates, given by its
// path under /etc/kubernetes/pki.
func etcdctlWith(certificate string) string {
	const pki = "/etc/kubernetes/pki/"
	return fmt.Sprintf("etcdctl --endpoints https://127.0.0.1:2379 --cacert %[1]setcd/ca.crt --cert %[1]s%[2]s.crt --key %[1]s%[2]s.key ", pki, certificate)
}

// leasesAndRoles checks flannel's leases, and the etcd permissions of each certificate on the
// hosts.
func leasesAndRoles(t *testing.T, w *world) {
	flannelLeases(t, w)
	for _, tt := range []struct {
		certificate, does string
		may               bool
	}{
		{"etcd/flannel", "get --prefix --keys-only /registry/namespaces/", false},
		{"etcd/flannel", "get --prefix --keys-only ''", false},
		{"etcd/flannel", "put /registry/hello world", false},
		{"etcd/flannel", "snapshot save /root/flannel.db", false},
		{"etcd/flannel", "user list", false},
		{"etcd/flannel", "get /coreos.com/network/config", true},
		{"etcd/healthcheck-client", "get --prefix --keys-only /registry/secrets/", false},
		{"etcd/healthcheck-client", "get /coreos.com/network/config", false},
		{"etcd/healthcheck-client", "member add intruder --peer-urls https://10.91.0.99:2380", false},
		{"etcd/healthcheck-client", "endpoint health", true},
		{"etcd/healthcheck-client", "member list", true},
		{"etcd/server", "get --prefix --keys-only /registry/secrets/", false},
		{"apiserver-etcd-client", "get --prefix --keys-only --limit 1 /registry/", true},
		{"apiserver-etcd-client", "snapshot save /root/all.db", true},
	} {
		said := w.ssh(t, "hengshan", etcdctlWith(tt.certificate)+tt.does+" 2>&1 || echo failed")
		failed := strings.HasSuffix(said, "failed")
		if failed == tt.may || failed && !strings.Contains(said, "permission denied") && !strings.Contains(said, "user name not found") {
			t.Errorf("%s: %s: %s", tt.certificate, tt.does, said)
		}
	}
	w.ssh(t, "hengshan", "rm -f /root/*.db /root/*.db.part")
}

// rolesOnLivingCluster disables etcd's role-based access control on a running cluster, to simulate
// a cluster from an older kinstall. It then enables access control again. No API request may fail.
func rolesOnLivingCluster(t *testing.T, w *world) {
	const network = `network "flannel"`
	w.edit(t, network, "etcd {\n  access = \"certificates\"\n}\n\n"+network)
	open := func() string {
		return w.ssh(t, "hengshan", etcdctlWith("etcd/flannel")+"get --prefix --keys-only --limit 1 /registry/namespaces/ 2>&1 || true")
	}
	units := func() string {
		return w.ssh(t, "hengshan", "systemctl show -P MainPID etcd flanneld kubelet; pgrep kube-apiserver")
	}
	if said := open(); !strings.Contains(said, "permission denied") {
		t.Errorf("with roles: %s", said)
	}
	before, traffic := units(), w.apiTraffic(t)
	r := w.apply(t)
	if !strings.Contains(r.stdout, "~ etcd-access clients") || !strings.Contains(r.stderr+r.stdout, "Every node can read all secrets") {
		t.Errorf("rolled back: %s", r)
	}
	if !strings.Contains(open(), "/registry/namespaces/") {
		t.Errorf("it was not rolled back: %s", open())
	}
	w.unchanged(t)
	w.edit(t, "etcd {\n  access = \"certificates\"\n}\n\n", "")
	if r = w.apply(t); !strings.Contains(r.stdout, "+ etcd-access clients") {
		t.Errorf("moved over: %s", r)
	}
	t.Logf("moved over in %s; %s", r.elapsed.Round(100*time.Millisecond), traffic())
	w.unchanged(t)
	if after := units(); after != before {
		t.Errorf("something was restarted:\n%s\n%s", before, after)
	}

	// Grant flannel the root role manually. The next plan reports the drift, and apply fixes it.
	w.ssh(t, "hengshan", etcdctlWith("apiserver-etcd-client")+"user grant-role flannel root")
	if r := w.run(t, "plan", w.inventory); !strings.Contains(r.stdout, "~ etcd-access clients") || !strings.Contains(r.stdout, "user flannel") {
		t.Errorf("drift: %s", r)
	}
	w.apply(t)
	w.unchanged(t)
	leasesAndRoles(t, w)
}

// apiTraffic starts clients that send writes and uncached reads to the API. Each failed request
// fails the test. The returned function stops the clients and reports the number of requests.
func (w *world) apiTraffic(t *testing.T) func() string {
	t.Helper()
	config, err := clientcmd.BuildConfigFromFlags("", w.administrator(t))
	if err != nil {
		t.Fatal(err)
	}
	config.Dial, config.QPS = w.lab.DialContext, -1
	client, err := corev1.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var mu sync.Mutex
	requests := 0
	var all sync.WaitGroup
	for i := range 4 {
		object := &v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("traffic-", i)}}
		all.Go(func() {
			maps := client.ConfigMaps("default")
			_, err := maps.Create(ctx, object, metav1.CreateOptions{})
			for n := 0; ctx.Err() == nil; n++ {
				if err != nil {
					t.Errorf("%s: a client of the API: %v", time.Now().Format("15:04:05.000"), err)
				}
				object.Data = map[string]string{"n": fmt.Sprint(n)}
				if _, err = maps.Update(ctx, object, metav1.UpdateOptions{}); err == nil {
					_, err = maps.Get(ctx, object.Name, metav1.GetOptions{})
				}
				if ctx.Err() != nil {
					return
				}
				mu.Lock()
				requests += 2
				mu.Unlock()
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	return func() string {
		cancel()
		all.Wait()
		return fmt.Sprintf("%d requests meanwhile", requests)
	}
}
