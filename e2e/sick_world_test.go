package e2e

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// probeNode is the worker from which the probe uses the load balancer and the Service.
const probeNode = "huashan"

// sickWorld is a running cluster, installed by kinstall or kubeadm, on which tests stage faults.
type sickWorld struct {
	*world
	hosts, servers, members []string // all hosts, those with an API server, and those with etcd
	admin                   *rest.Config
	api                     map[string]*apiClient // by host; they open a connection for each request
	etcd                    map[string]*clientv3.Client
	balancer, service       apiPath
}

// newSickWorld takes the address of the load balancer as probeNode uses it.
func newSickWorld(t *testing.T, w *world, balancer string, servers, members []string) *sickWorld {
	t.Helper()
	s := &sickWorld{
		world: w, servers: servers, members: members, admin: must(clientcmd.BuildConfigFromFlags("", w.administrator(t))),
		api: map[string]*apiClient{}, etcd: map[string]*clientv3.Client{},
	}
	pki := func(file string) []byte { return []byte(w.ssh(t, servers[0], "cat /etc/kubernetes/pki/"+file)) }
	etcdTLS := must(rest.TLSConfigFor(&rest.Config{TLSClientConfig: rest.TLSClientConfig{
		CAData: pki("etcd/ca.crt"), CertData: pki("apiserver-etcd-client.crt"), KeyData: pki("apiserver-etcd-client.key"),
	}}))
	dialer := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return w.lab.DialContext(ctx, "tcp", address)
	})
	for _, m := range must(w.lab.Status()) {
		s.hosts = append(s.hosts, m.Name)
		if slices.Contains(servers, m.Name) {
			s.api[m.Name] = newAPIClient(t, s.admin, apiPath{viaServer, m.Address.String() + ":6443", w.lab.DialContext}, false)
		}
		if slices.Contains(members, m.Name) {
			s.etcd[m.Name] = must(clientv3.New(clientv3.Config{
				Endpoints: []string{"https://" + m.Address.String() + ":2379"}, TLS: etcdTLS, DialOptions: []grpc.DialOption{dialer}, Logger: zap.NewNop(),
			}))
			t.Cleanup(func() { s.etcd[m.Name].Close() })
		}
	}

	// The probe uses the network namespace of this pod, and finds it by the name of its program.
	w.create(t, strings.Replace(toolboxDeployment("probe", toolboxContainer), `[sleep, "100000"]`, `[tail, -f, /dev/null]`, 1))
	w.awaitWorkloads(t, "default", "deployment/probe")
	s.balancer = apiPath{viaBalancer, balancer, must(w.lab.DialerOf(probeNode, "containerd"))}
	s.service = apiPath{viaService, "10.96.0.1:443", must(w.lab.DialerOf(probeNode, "tail"))}
	return s
}

// otherHosts returns the hosts without the given one.
func otherHosts(hosts []string, host string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == host })
}

// etcdStatus returns a member's ID, and the ID of the leader that it knows.
func (s *sickWorld) etcdStatus(t *testing.T, host string) (id, leader uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	status, err := s.etcd[host].Status(ctx, s.etcd[host].Endpoints()[0])
	if err != nil {
		t.Fatalf("etcd on %s: %v", host, err)
	}
	return status.Header.MemberId, status.Leader
}

func (s *sickWorld) etcdConnections(t *testing.T, host string) int {
	t.Helper()
	return must(strconv.Atoi(s.ssh(t, host, "ss -Htn state established sport = :2379 | wc -l")))
}

// useOwnMembers moves the API servers of the hosts back to their own members. A fault of a member that
// nobody uses would test nothing.
func (s *sickWorld) useOwnMembers(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		s.ssh(t, host, "! systemctl is-active --quiet kinstall-etcd-proxy || systemctl restart kinstall-etcd-proxy")
	}
	for _, host := range hosts {
		eventually(t, time.Minute, "the API server uses the member on "+host, func() string {
			if n := s.etcdConnections(t, host); n < 60 { // it has a connection for each resource type
				return fmt.Sprint(n, " connections")
			}
			return ""
		})
	}
}

// setLeader makes a member etcd's leader or a follower.
func (s *sickWorld) setLeader(t *testing.T, host string, leads bool) {
	t.Helper()
	if id, leader := s.etcdStatus(t, host); (id == leader) == leads {
		return
	}
	if !leads {
		host = otherHosts(s.members, host)[0]
	}
	target, _ := s.etcdStatus(t, host)
	for _, member := range s.members {
		if id, leader := s.etcdStatus(t, member); id == leader {
			if _, err := s.etcd[member].MoveLeader(t.Context(), target); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("etcd has no leader")
}

// unusedBackends prints the servers that an HAProxy on the machine does not use.
const unusedBackends = `for socket in /run/kinstall-*/*.sock /run/haproxy/admin.sock; do
	[ ! -S $socket ] || echo show stat | socat - $socket | awk -F, '$18 ~ /^(DOWN|NOLB|DRAIN)/ || $2 != "BACKEND" && $19 == "0" { print $1, $2, $18, "weight", $19 }'
done`

// awaitNormal waits until all members, API servers, nodes and system pods are healthy, and the load
// balancers use them.
func (s *sickWorld) awaitNormal(t *testing.T) time.Duration {
	t.Helper()
	pace := time.Tick(time.Second) // the checks compete with the cluster for the processor
	return eventually(t, 6*time.Minute, "the cluster is healthy", func() string {
		problem := s.abnormal(t)
		if problem != "" {
			<-pace
		}
		return problem
	})
}

func (s *sickWorld) abnormal(t *testing.T) string {
	ctx, cancel := context.WithTimeout(t.Context(), probeTimeout)
	defer cancel()
	for host, member := range s.etcd {
		if _, err := member.Get(ctx, "health"); err != nil {
			return fmt.Sprintf("etcd on %s: %v", host, err)
		}
	}
	for host, server := range s.api {
		if err := server.RESTClient().Get().AbsPath("/readyz").Do(ctx).Error(); err != nil {
			return fmt.Sprintf("the API server on %s: %v", host, err)
		}
	}
	pods, err := s.api[s.servers[0]].Pods("kube-system").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err.Error()
	}
	for _, p := range pods.Items {
		if p.Status.Phase != v1.PodSucceeded && (len(p.Status.ContainerStatuses) == 0 || !p.Status.ContainerStatuses[0].Ready) {
			return p.Name + " is not ready"
		}
	}
	for node, ready := range s.readiness(t) {
		if ready.Status != v1.ConditionTrue {
			return node + " is NotReady"
		}
	}
	for _, host := range append([]string{probeNode}, s.servers...) {
		if unused := s.ssh(t, host, unusedBackends); unused != "" {
			return "HAProxy on " + host + ": " + unused
		}
	}
	return ""
}

// readiness returns the Ready condition of each node.
func (s *sickWorld) readiness(t *testing.T) map[string]v1.NodeCondition {
	t.Helper()
	list, err := s.api[s.servers[0]].Nodes().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	conditions := map[string]v1.NodeCondition{}
	for _, node := range list.Items {
		for _, c := range node.Status.Conditions {
			if c.Type == v1.NodeReady {
				conditions[node.Name] = c
			}
		}
	}
	return conditions
}

// watchHosts returns a function that lists the hosts' processes that have exited since the call,
// and their nodes that have been NotReady.
func (s *sickWorld) watchHosts(t *testing.T, hosts []string) func() []string {
	running := func() (all []string) {
		for _, host := range hosts {
			all = append(all, strings.Split(s.ssh(t, host, `for name in etcd containerd kubelet kube-proxy haproxy nginx coredns kube-apiserver kube-controller-manager kube-scheduler; do
	for pid in $(pidof $name); do echo "$name (PID $pid) on `+host+`"; done
done`), "\n")...)
		}
		return all
	}
	before, readyBefore := running(), s.readiness(t)
	return func() (damage []string) {
		now, ready := running(), s.readiness(t)
		for _, process := range before {
			if !slices.Contains(now, process) {
				damage = append(damage, process+" exited")
			}
		}
		for _, host := range hosts {
			if !ready[host].LastTransitionTime.Time.Equal(readyBefore[host].LastTransitionTime.Time) {
				damage = append(damage, host+" was NotReady")
			}
		}
		return damage
	}
}

// inject stages a fault of the lab, and returns the function that ends it.
func (s *sickWorld) inject(t *testing.T, fault string, hosts ...string) (heal func()) {
	t.Helper()
	heal = sync.OnceFunc(func() {
		for _, host := range hosts {
			if err := s.lab.Heal(context.Background(), host); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(heal)
	for _, host := range hosts {
		if err := s.lab.Inject(t.Context(), fault, host); err != nil {
			t.Fatal(err)
		}
	}
	return heal
}

// An incident is a fault in progress, with a probe.
type incident struct {
	*sickWorld
	probe   *apiProbe
	began   time.Time
	minimum time.Duration
	heal    func()
	damage  func() []string
}

// begin starts a probe on the healthy cluster, and stages the fault on a host.
func (s *sickWorld) begin(t *testing.T, c sickCase, host string) *incident {
	t.Helper()
	s.awaitNormal(t)
	if s.etcd[host] != nil {
		s.setLeader(t, host, c.leader)
		t.Logf("etcd on %s has %d client connections", host, s.etcdConnections(t, host))
	}
	sick := host
	if c.everywhere {
		sick = ""
	}
	var paths []apiPath
	for _, server := range otherHosts(s.servers, sick) {
		paths = append(paths, s.api[server].apiPath)
	}
	var certificate *x509.Certificate
	if server := s.api[host]; server != nil {
		var err error
		if certificate, err = server.certificate(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	// The default is longer than the 15 s in which a leader must renew its Lease.
	in := &incident{sickWorld: s, minimum: cmp.Or(c.lasts, 20*time.Second), damage: s.watchHosts(t, otherHosts(s.hosts, sick))}
	in.probe = startProbe(t, s.admin, append(paths, s.balancer, s.service), certificate)
	t.Cleanup(func() {
		if t.Failed() {
			in.logJournals(t)
		}
	})
	in.began = time.Now()
	t.Logf("%s on %s at %s", c.name(), cmp.Or(sick, "the control plane"), in.began.Format("15:04:05.000"))
	if c.stage == nil {
		in.heal = s.inject(t, c.fault, host)
	} else {
		in.heal = sync.OnceFunc(c.stage(s, t, host))
		t.Cleanup(in.heal)
	}
	return in
}

// await returns when the paths of the given kinds work again, or when the fault has lasted for the
// limit. It always lets the fault last for its minimum duration.
func (in *incident) await(limit time.Duration, kinds ...string) {
	for now := range time.Tick(probeInterval) {
		failing := slices.ContainsFunc(in.probe.results(in.began, now), func(r probeResult) bool {
			return slices.Contains(kinds, r.kind) && (!r.stable() || r.undecided)
		})
		if lasted := now.Sub(in.began); lasted >= in.minimum && (!failing || lasted >= limit) {
			return
		}
	}
}

// measure stops the probe, and logs and returns its results.
func (in *incident) measure(t *testing.T) []probeResult {
	t.Helper()
	results := in.probe.results(in.began, in.probe.stop())
	for _, r := range results {
		t.Log(r)
	}
	return results
}

// end ends the fault, waits until the cluster is healthy, and checks that no write is lost. It
// returns the damage to healthy hosts.
func (in *incident) end(t *testing.T) []string {
	t.Helper()
	in.heal()
	t.Logf("the fault ended after %.1f s", time.Since(in.began).Seconds())
	t.Logf("the cluster was healthy %.1f s later", in.awaitNormal(t).Seconds())
	for _, server := range in.api {
		in.probe.checkWrites(t, server)
	}
	return in.damage()
}

func (in *incident) logJournals(t *testing.T) {
	// The filter removes HAProxy's line for each connection.
	command := fmt.Sprintf(`journalctl -q --no-hostname -o short-precise --since @%d -u kinstall-etcd-proxy -u kinstall-balancer -u haproxy -u nginx -u keepalived |
grep -vE ':[0-9]+ \[[0-9]+/' | cut -c 8-260 | head -n 60`, in.began.Unix())
	for _, host := range append([]string{probeNode}, in.servers...) {
		out, err := in.lab.SSH(context.Background(), host, command).CombinedOutput()
		if err != nil {
			out = fmt.Append(out, err)
		}
		t.Logf("the load balancers on %s:\n%s", host, out)
	}
}
