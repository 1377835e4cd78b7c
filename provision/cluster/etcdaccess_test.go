package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// TestRealEtcdAccess enables roles on a running etcd and checks the access of each certificate.
func TestRealEtcdAccess(t *testing.T) {
	etcd := binary(t, "KINSTALL_ETCD")
	ca := newTestCA(t)
	ca.issueFiles(t, "shaolin", "127.0.0.1")
	ports := freePorts(t, 2)
	url, peer := fmt.Sprintf("https://127.0.0.1:%d", ports[0]), fmt.Sprintf("http://127.0.0.1:%d", ports[1])
	start(t, etcd, "--name", "shaolin", "--data-dir", filepath.Join(ca.dir, "data"),
		"--listen-client-urls", url, "--advertise-client-urls", url,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "shaolin="+peer,
		"--cert-file", ca.path("shaolin.crt"), "--key-file", ca.path("shaolin.key"), "--trusted-ca-file", ca.path("ca.crt"), "--client-cert-auth",
		"--log-level", "error")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	as := func(name string) *tls.Config {
		pair, err := tls.X509KeyPair(ca.issue(t, pkix.Name{CommonName: name}))
		if err != nil {
			t.Fatal(err)
		}
		config := ca.clientTLS(t)
		config.Certificates = []tls.Certificate{pair}
		return config
	}
	client := func(name string) *clientv3.Client {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, TLS: as(name), Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	members := []Member{{Name: "shaolin", ClientURL: url, Dial: direct}}
	own := as("kinstall")
	eventually(ctx, t, func() error {
		health, err := EtcdHealth(ctx, members, own)
		if err == nil && !health.Healthy() {
			err = fmt.Errorf("%s", health)
		}
		return err
	})
	servers := client("kube-apiserver-etcd-client")
	if _, err := servers.Put(ctx, "/registry/secrets/default/s", "a secret"); err != nil {
		t.Fatal(err)
	}

	wanted := resource.EtcdAccess{
		Enabled: true, Own: "kinstall",
		Users: map[string]string{"root": "root", "kinstall": "root", "kube-apiserver-etcd-client": "root", "health": "health", "flannel": "flannel"},
		Roles: map[string][]fact.EtcdGrant{
			"root": nil, "health": nil,
			"flannel": {{Mode: "readwrite", Key: "/coreos.com/network/", End: "/coreos.com/network0"}},
		},
	}
	end := busy(ctx, t, servers)
	// Authentication must not be enabled if the client would lose its own access.
	unable := wanted
	unable.Own = "somebody"
	if err := WriteEtcdAccess(ctx, members, own, unable, true); err == nil || !strings.Contains(err.Error(), "somebody") {
		t.Errorf("it locks itself out: %v", err)
	}
	write := func(access resource.EtcdAccess) {
		t.Helper()
		if err := WriteEtcdAccess(ctx, members, own, access, true); err != nil {
			t.Fatal(err)
		}
		found, err := EtcdAccess(ctx, members, own)
		if err != nil || len(access.Steps(found)) > 0 {
			t.Errorf("%v lacks %v (%v)", found, access.Steps(found), err)
		}
	}
	write(wanted)
	write(wanted)
	opens(ctx, t, client)
	gateway(ctx, t, url, as("flannel"))
	comesAndGoes(ctx, t, etcd, ca, members[0], peer, own, as("flannel"))

	// Simulate drift by adding an unknown user with full access, and by giving a role too many
	// permissions.
	root := client("kinstall")
	for _, do := range []func() error{
		func() error {
			_, err := root.UserAddWithOptions(ctx, "mallory", "", &clientv3.UserAddOptions{NoPassword: true})
			return err
		},
		func() error { _, err := root.UserGrantRole(ctx, "mallory", "root"); return err },
		func() error {
			_, err := root.RoleGrantPermission(ctx, "flannel", "/registry/", "/registry0", clientv3.PermissionType(clientv3.PermRead))
			return err
		},
	} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
	}
	kept := wanted
	if err := WriteEtcdAccess(ctx, members, own, kept, false); err != nil {
		t.Error(err)
	}
	if found, err := EtcdAccess(ctx, members, own); err != nil || len(found.Users["mallory"]) != 1 {
		t.Errorf("what nobody was shown is deleted: %v, %v", found, err)
	}
	write(wanted)
	opens(ctx, t, client)

	// Disable authentication, and enable it again.
	write(resource.EtcdAccess{Own: "kinstall"})
	if got, err := client("flannel").Get(ctx, "/registry/secrets/default/s"); err != nil || got.Count != 1 {
		t.Errorf("it was not rolled back: %v, %v", got, err)
	}
	write(wanted)
	opens(ctx, t, client)
	requests, failures := end()
	t.Logf("%d requests meanwhile", requests)
	for _, err := range failures {
		t.Errorf("a request of an API server's failed: %v", err)
	}
}

// The function opens checks which etcd operations each client certificate may perform.
func opens(ctx context.Context, t *testing.T, client func(string) *clientv3.Client) {
	t.Helper()
	get := func(key string, options ...clientv3.OpOption) func(*clientv3.Client) error {
		return func(c *clientv3.Client) error { _, err := c.Get(ctx, key, options...); return err }
	}
	lease := func(c *clientv3.Client) error {
		l, err := c.Grant(ctx, 60)
		if err == nil {
			_, err = c.Put(ctx, "/coreos.com/network/subnets/10.1.0.0-24", "{}", clientv3.WithLease(l.ID))
		}
		return err
	}
	watch := func(prefix string) func(*clientv3.Client) error {
		return func(c *clientv3.Client) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			for answer := range c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
				return answer.Err()
			}
			return ctx.Err()
		}
	}
	snapshot := func(c *clientv3.Client) error {
		r, err := c.Snapshot(ctx)
		if err == nil {
			_, err = io.CopyN(io.Discard, r, 1)
			_ = r.Close()
		}
		return err
	}
	join := func(c *clientv3.Client) error { _, err := c.MemberAdd(ctx, []string{"http://127.0.0.1:1"}); return err }
	nested := func(op clientv3.Op) func(*clientv3.Client) error {
		return func(c *clientv3.Client) error {
			_, err := c.Txn(ctx).Then(clientv3.OpTxn(nil, []clientv3.Op{op}, nil)).Commit()
			return err
		}
	}
	// The etcd under test may be a version that does not fully enforce roles.
	status, err := client("kinstall").Status(ctx, client("kinstall").Endpoints()[0])
	if err != nil {
		t.Fatal(err)
	}
	leaks := !inventory.EtcdKeepsRoles(status.Version)
	for _, tt := range []struct {
		user, what string
		do         func(*clientv3.Client) error
		may        bool
	}{
		{"flannel", "read its configuration", get("/coreos.com/network/config"), true},
		{"flannel", "list subnets", get("/coreos.com/network/subnets/", clientv3.WithPrefix()), true},
		{"flannel", "list subnets as flannel does", get("/coreos.com/network/subnets", clientv3.WithPrefix()), true},
		{"flannel", "watch subnets", watch("/coreos.com/network/subnets"), true},
		{"flannel", "write a lease", lease, true},
		{"flannel", "read a secret", get("/registry/secrets/default/s"), false},
		{"flannel", "read everything", get("", clientv3.WithPrefix()), false},
		{"flannel", "read beyond its prefix", get("/coreos.com/", clientv3.WithPrefix()), false},
		{"flannel", "watch secrets", watch("/registry/"), false},
		{"flannel", "take a snapshot", snapshot, false},
		{"flannel", "add a member", join, false},
		{"flannel", "make a user", func(c *clientv3.Client) error { _, err := c.UserAdd(ctx, "eve", "x"); return err }, false},
		{"flannel", "write a secret", func(c *clientv3.Client) error { _, err := c.Put(ctx, "/registry/x", "x"); return err }, false},
		{"flannel", "delete a secret", func(c *clientv3.Client) error {
			_, err := c.Delete(ctx, "/registry/", clientv3.WithPrefix())
			return err
		}, false},
		{"flannel", "read a secret in a transaction", func(c *clientv3.Client) error {
			_, err := c.Txn(ctx).Then(clientv3.OpGet("/registry/secrets/default/s")).Commit()
			return err
		}, false},
		{"flannel", "read a secret in a transaction within one", nested(clientv3.OpGet("/registry/secrets/default/s")), leaks},
		{"flannel", "delete a secret in a transaction within one", nested(clientv3.OpDelete("/registry/nothing")), leaks},
		{"health", "read the key that etcdctl reads", get("health"), false},
		{"health", "read a secret", get("/registry/secrets/default/s"), false},
		{"health", "read flannel's", get("/coreos.com/network/config"), false},
		{"health", "take a snapshot", snapshot, false},
		{"shaolin", "read a secret with a member's own name", get("/registry/secrets/default/s"), false},
		{"kube-apiserver-etcd-client", "read a secret", get("/registry/secrets/default/s"), true},
		{"kinstall", "take a snapshot", snapshot, true},
	} {
		err := tt.do(client(tt.user))
		refused := err != nil && (strings.Contains(err.Error(), "permission denied") || strings.Contains(err.Error(), "user name not found"))
		if tt.may && err != nil || !tt.may && !refused {
			t.Errorf("%s: %s: %v", tt.user, tt.what, err)
		}
	}
}

// The function gateway checks that etcd's HTTP gateway can't be used to bypass roles. The gateway
// connects to etcd with the member's own certificate, so etcd must reject any gateway client whose
// certificate has a common name. etcd recognizes gateway requests by their Accept header, so the
// test sends requests with and without that header.
func gateway(ctx context.Context, t *testing.T, url string, config *tls.Config) {
	t.Helper()
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: config}}
	for _, accept := range [][]string{nil, {"*/*"}} {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v3/kv/range", strings.NewReader(`{"key":"L3JlZ2lzdHJ5Lw==","range_end":"L3JlZ2lzdHJ5MA=="}`))
		if err != nil {
			t.Fatal(err)
		}
		request.Header["Accept"] = accept
		answer, err := web.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(answer.Body)
		_ = answer.Body.Close()
		if err != nil || answer.StatusCode == http.StatusOK || strings.Contains(string(body), "kvs") {
			t.Errorf("through the gateway, Accept %q: %d %s (%v)", accept, answer.StatusCode, body, err)
		}
	}
}

// The function busy sends continuous requests to etcd, like an API server. The returned function
// stops the requests, and returns their number and their errors.
func busy(ctx context.Context, t *testing.T, c *clientv3.Client) func() (int, []error) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	var requests atomic.Int64
	var mu sync.Mutex
	var failures []error
	var group sync.WaitGroup
	for i := range 8 {
		key := fmt.Sprintf("/registry/busy/%d", i)
		group.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				_, err := c.Put(ctx, key, fmt.Sprint(n))
				if err == nil {
					_, err = c.Get(ctx, "/registry/busy/", clientv3.WithPrefix())
				}
				if err == nil {
					_, err = c.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), ">", 0)).Then(clientv3.OpPut(key, "txn")).Commit()
				}
				requests.Add(3)
				if err != nil && ctx.Err() == nil {
					mu.Lock()
					failures = append(failures, err)
					mu.Unlock()
				}
			}
		})
	}
	group.Go(func() {
		for ctx.Err() == nil {
			for answer := range c.Watch(ctx, "/registry/busy/", clientv3.WithPrefix()) {
				if err := answer.Err(); err != nil && ctx.Err() == nil {
					mu.Lock()
					failures = append(failures, fmt.Errorf("watch: %w", err))
					mu.Unlock()
				}
			}
		}
	})
	return func() (int, []error) {
		cancel()
		group.Wait()
		return int(requests.Load()), failures
	}
}

// comesAndGoes adds a member, checks that it enforces roles too, and removes it.
func comesAndGoes(ctx context.Context, t *testing.T, etcd string, ca *testCA, first Member, firstPeer string, own, flannel *tls.Config) {
	t.Helper()
	ca.issueFiles(t, "wudang", "127.0.0.1")
	ports := freePorts(t, 2)
	url, peer := fmt.Sprintf("https://127.0.0.1:%d", ports[0]), fmt.Sprintf("http://127.0.0.1:%d", ports[1])
	both := []Member{first, {Name: "wudang", ClientURL: url, Dial: direct, Moves: true}}
	joins := resource.EtcdEntry{Name: "wudang", PeerURLs: []string{peer}}
	listed := func() (list resource.EtcdList) {
		found, err := EtcdMembers(ctx, both, own)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range found.Members {
			list = append(list, resource.EtcdEntry{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, Learner: m.Learner})
		}
		return list
	}
	said := func(text string) { t.Log(text) }
	if err := AddLearner(ctx, both[:1], own, resource.EtcdLearner{Entry: joins, List: listed()}, said); err != nil {
		t.Fatal(err)
	}
	stop := start(t, etcd, "--name", "wudang", "--data-dir", filepath.Join(ca.dir, "data-wudang"),
		"--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", "shaolin="+firstPeer+",wudang="+peer, "--initial-cluster-state", "existing",
		"--cert-file", ca.path("wudang.crt"), "--key-file", ca.path("wudang.key"), "--trusted-ca-file", ca.path("ca.crt"), "--client-cert-auth",
		"--log-level", "error")
	joins.Learner = true
	if err := Promote(ctx, both, own, resource.EtcdVoter{Entry: joins, List: listed()}, said); err != nil {
		t.Fatal(err)
	}
	eventually(ctx, t, func() error {
		health, err := EtcdHealth(ctx, both, own)
		if err == nil && (!health.Healthy() || len(health.Members) != 2) {
			err = fmt.Errorf("%s: %v", health, health.Problems())
		}
		return err
	})
	if _, err := EtcdKeys(ctx, both[1:], flannel, "/registry/"); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("through the member that joined, flannel reads all: %v", err)
	}
	if _, err := EtcdKeys(ctx, both[1:], flannel, "/coreos.com/network/"); err != nil {
		t.Error(err)
	}
	list := listed()
	i := slices.IndexFunc(list, func(e resource.EtcdEntry) bool { return e.Name == "wudang" })
	if err := Remove(ctx, both, own, resource.EtcdRemoval{Entry: list[i], List: list}, said); err != nil {
		t.Fatal(err)
	}
	stop()
}
