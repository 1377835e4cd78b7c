package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/status"
)

// failoverBound tells a failover from client-go's own recovery, which closes a silent connection
// after 45 s. TestBenchmarkSickNode measures the actual times.
const failoverBound = 30 * time.Second

// A sickCase is a fault and its expected outcome.
type sickCase struct {
	fault string // a fault of the lab, unless stage is set
	stage func(s *sickWorld, t *testing.T, host string) (heal func())
	lasts time.Duration // the minimum duration, if the default is too short

	leader     bool // the host is etcd's leader; otherwise it is a follower
	everywhere bool // no single host is sick
	service    bool // the host's API server can keep serving, so the Service must work again too
	contained  bool // etcd is not affected, so no request to another API server may fail
	transient  bool // the host may be healthy when status runs
	overload   bool // requests may time out for as long as the fault lasts
}

func (c sickCase) name() string {
	if c.leader {
		return c.fault + "-leader"
	}
	return c.fault
}

var isolatedEtcd = sickCase{fault: "isolated-etcd", service: true}

// sickCases are the faults of one control-plane node that TestBenchmarkSickNode measures too.
var sickCases = []sickCase{
	isolatedEtcd,
	{fault: "hung-disk", leader: true, service: true},
	{fault: "slow-disk", service: true},
	{fault: "frozen-etcd", leader: true, service: true},
	{fault: "one-way-partition"},
	{fault: "frozen-apiserver", contained: true},
	{fault: "silent-machine", leader: true},
	{fault: "flapping-link", lasts: 50 * time.Second, transient: true}, // three outages
}

// TestSickNode stages each fault on one of three control-plane nodes. It then checks that the
// load balancers cause no outage of their own.
func TestSickNode(t *testing.T) {
	partOf(t, "sick")
	w := newWorld(t, "sick", kubernetes("sick")...)
	w.apply(t)
	s := newSickWorld(t, w, localBalancer, masters, masters)
	for i, c := range slices.Concat(sickCases, []sickCase{
		{fault: "isolated-etcd", leader: true, service: true},
		{fault: "hung-disk", service: true},
		{fault: "one-way-partition", leader: true},
		{fault: "starved-cpu"},
		{fault: "frozen-machine"},
		{fault: "power-cut", stage: (*sickWorld).cutPower},
		{fault: "killed-proxy", stage: signalEtcdProxy("KILL"), contained: true, service: true, transient: true},
		{fault: "frozen-proxy", stage: signalEtcdProxy("STOP"), contained: true},
	}) {
		// Rotate the hosts, because the kubelet's back-off grows with each restart of a controller.
		t.Run(c.name(), func(t *testing.T) {
			host := masters[(i+1)%len(masters)]
			s.useOwnMembers(t, host)
			s.survives(t, c, host)
		})
	}
	t.Run("repairs", s.repairs)
	t.Run("slow-disk-leader", func(t *testing.T) { s.slowLeader(t, "wudang") })
	t.Run("election", func(t *testing.T) {
		s.keepsServers(t, sickCase{fault: "replaced", leader: true, stage: (*sickWorld).forceElection})
	})
	for _, fault := range []string{"slow-disk", "slow-cpu"} {
		t.Run("all-"+fault, func(t *testing.T) {
			s.keepsServers(t, sickCase{fault: fault, overload: true, lasts: 30 * time.Second, stage: func(s *sickWorld, t *testing.T, _ string) func() {
				return s.inject(t, fault, masters...)
			}})
		})
	}
	t.Run("defragmentation", func(t *testing.T) {
		for i := range 100 { // the defragmentation of an empty database would block no request
			if _, err := s.etcd[masters[0]].Put(t.Context(), fmt.Sprint("/ballast/", i), strings.Repeat("x", 1<<20)); err != nil {
				t.Fatal(err)
			}
		}
		defer s.etcd[masters[0]].Delete(t.Context(), "/ballast/", clientv3.WithPrefix())
		s.keepsServers(t, sickCase{fault: "defragmentation", stage: (*sickWorld).defragmentAll})
	})
}

// TestSickNodeSeparateEtcd stages faults on a dedicated etcd host, and on the control-plane node
// that has the virtual IP.
func TestSickNodeSeparateEtcd(t *testing.T) {
	partOf(t, "sick")
	w := newWorld(t, "sick-etcd", kubernetes("sick-etcd")...)
	w.apply(t)
	s := newSickWorld(t, w, sharedAddress+":8443", balancers, []string{"taishan", "songshan", "hengshan"})
	for _, c := range []sickCase{
		isolatedEtcd,
		{fault: "hung-disk", leader: true, service: true},
		{fault: "silent-machine", leader: true, service: true},
	} {
		t.Run(c.name(), func(t *testing.T) { s.survives(t, c, s.busiestMember(t)) })
	}
	for _, fault := range []string{"frozen-apiserver", "one-way-partition", "silent-machine"} {
		t.Run("vip-"+fault, func(t *testing.T) { s.survives(t, sickCase{fault: fault, contained: true}, w.whoHolds(t)) })
	}
}

// isolatedMember is the chapter of TestCluster.
func isolatedMember(t *testing.T, w *world) {
	s := newSickWorld(t, w, addresses["emei"]+":8443", masters, masters)
	s.useOwnMembers(t, "wudang")
	s.survives(t, isolatedEtcd, "wudang")
	w.mustKubectl(t, "delete", "deployment", "probe")
}

// survives checks that the rest of the cluster works while a host is sick.
func (s *sickWorld) survives(t *testing.T, c sickCase, host string) {
	s.begin(t, c, host).checkOutcome(t, c, host)
}

// checkOutcome checks the cluster during and after the fault. It returns the probe's results, and the
// damage to healthy hosts.
func (in *incident) checkOutcome(t *testing.T, c sickCase, host string) ([]probeResult, []string) {
	required := []string{viaServer, viaBalancer}
	if c.service {
		required = append(required, viaService)
	}
	in.await(failoverBound+probeStable, required...)
	t.Run("workload", func(t *testing.T) { in.checkWorkload(t, host) })
	in.checkStatus(t, c, host)
	results := in.measure(t)
	for _, r := range results {
		switch {
		case slices.Contains(required, r.kind) && (!r.stable() || r.recovery() > failoverBound):
			t.Errorf("no failover: %s", r)
		case c.contained && r.kind == viaServer && r.recovery() != 0:
			t.Errorf("a healthy API server was affected: %s", r)
		}
	}
	return results, in.checkRecovery(t, c)
}

// slowLeader checks a leader whose disk is slow, but fast enough to stay the leader. That slows down
// every request, whichever member serves it, until the user follows the hint of status.
func (s *sickWorld) slowLeader(t *testing.T, host string) {
	c := sickCase{fault: "slow-disk", leader: true, lasts: failoverBound + probeStable}
	s.useOwnMembers(t, host)
	in := s.begin(t, c, host)
	in.await(c.lasts)
	early := in.probe.results(in.began, time.Now())
	in.minimum += failoverBound
	in.await(in.minimum)
	for i, r := range in.probe.results(in.began, time.Now()) {
		t.Log("before first aid: ", r)
		if failed, succeeded := len(r.failures)-len(early[i].failures), r.succeeded-early[i].succeeded; 9*failed >= succeeded {
			t.Errorf("after the failover, %d of %d requests failed: %s", failed, failed+succeeded, r)
		}
	}
	in.checkStatus(t, c, host)

	s.ssh(t, host, "systemctl stop etcd")
	in.began, in.minimum = time.Now(), probeStable
	healDisk := in.heal
	in.heal = func() {
		healDisk()
		s.apply(t)
	}
	in.checkOutcome(t, sickCase{service: true}, host)
}

// slowness matches the errors of a slow or leaderless etcd, as opposed to a closed connection.
var slowness = regexp.MustCompile(`context deadline exceeded|etcdserver: (request timed out|leader changed)`)

// keepsServers checks that no server is cut off when there is no better one.
func (s *sickWorld) keepsServers(t *testing.T, c sickCase) {
	c.everywhere = true
	in := s.begin(t, c, s.servers[0])
	if c.overload {
		in.await(c.lasts)
	} else {
		in.await(failoverBound+probeStable, viaServer, viaBalancer, viaService)
	}
	for _, r := range in.measure(t) {
		if i := slices.IndexFunc(r.failures, func(err error) bool { return !slowness.MatchString(err.Error()) }); i >= 0 {
			t.Errorf("%s %s: a request failed without a timeout: %v", r.kind, r.address, r.failures[i])
		}
		if r.closed {
			t.Errorf("a connection was closed: %s", r)
		}
		if r.observed-r.lastSuccess > probeStable || !c.overload && !r.stable() {
			t.Errorf("a path does not work: %s", r)
		}
	}
	in.checkRecovery(t, c)
}

func (in *incident) checkRecovery(t *testing.T, c sickCase) []string {
	// If all members are too slow for a leader to renew its Lease, no choice of a member can help it.
	damage := slices.DeleteFunc(in.end(t), func(event string) bool {
		return c.overload && (strings.HasPrefix(event, "kube-scheduler ") || strings.HasPrefix(event, "kube-controller-manager "))
	})
	if len(damage) > 0 {
		t.Errorf("healthy hosts were affected: %q", damage)
	}
	in.settles(t, 2*time.Minute, "after the fault")
	return damage
}

// checkWorkload checks that a new Deployment gets its pod, and that the healthy nodes renew their
// leases. Without that, they would become NotReady in a longer fault.
func (in *incident) checkWorkload(t *testing.T, sick string) {
	ctx, cancel := context.WithTimeout(t.Context(), failoverBound+probeTimeout)
	defer cancel()
	servers := otherHosts(in.servers, sick)
	api := in.api[servers[0]].RESTClient()
	deployments := "/apis/apps/v1/namespaces/" + in.probe.namespace + "/deployments"
	manifest := must(yaml.YAMLToJSON([]byte(toolboxDeployment("new", toolboxContainer))))
	if err := api.Post().AbsPath(deployments).SetHeader("Content-Type", "application/json").Body(manifest).Do(ctx).Error(); err != nil {
		t.Fatal(err)
	}
	eventually(t, failoverBound, "a new pod and current leases", func() string {
		var deployment appsv1.Deployment
		if err := api.Get().AbsPath(deployments, "new").Do(ctx).Into(&deployment); err != nil || deployment.Status.ReadyReplicas == 0 {
			return fmt.Sprintf("the Deployment has the status %+v (error: %v)", deployment.Status, err)
		}
		for _, node := range append(servers, probeNode) {
			var lease coordinationv1.Lease
			if err := api.Get().AbsPath("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases", node).Do(ctx).Into(&lease); err != nil {
				return err.Error()
			}
			if age := time.Since(lease.Spec.RenewTime.Time); age > 15*time.Second { // kubelets renew every 10 s
				return fmt.Sprintf("the lease of %s is %s old", node, age)
			}
		}
		return ""
	})
	t.Logf("a new pod was ready %.1f s after the start of the fault", time.Since(in.began).Seconds())
	if err := api.Delete().AbsPath(deployments, "new").Do(ctx).Error(); err != nil {
		t.Error(err)
	}
}

func (s *sickWorld) checkStatus(t *testing.T, c sickCase, sick string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	r := s.execContext(ctx, t, s.kinstall, "status", "-json", s.inventory)
	var report struct{ Findings []status.Finding }
	if err := json.Unmarshal([]byte(r.stdout), &report); err != nil {
		t.Errorf("status printed no report: %s", r)
		return
	}
	t.Logf("status took %.1f s", r.elapsed.Seconds())
	for _, f := range report.Findings {
		t.Logf("status: %v %v: %s; hint: %s", f.Severity, f.Hosts, f.Text, f.Hint)
	}
	if !c.transient && (len(report.Findings) == 0 || !slices.Equal(report.Findings[0].Hosts, []string{sick})) {
		t.Errorf("the first finding of status is not about %s", sick)
	}
}

// busiestMember returns the member with the most client connections. A fault of a member that no API
// server uses would test nothing.
func (s *sickWorld) busiestMember(t *testing.T) string {
	clients := map[string]int{}
	for _, host := range s.members {
		clients[host] = s.etcdConnections(t, host)
	}
	return slices.MaxFunc(s.members, func(a, b string) int { return clients[a] - clients[b] })
}

func (s *sickWorld) cutPower(t *testing.T, host string) func() {
	if err := s.lab.Stop(t.Context(), host); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := s.lab.Start(context.Background(), host); err != nil {
			t.Error(err)
		}
	}
}

func signalEtcdProxy(signal string) func(*sickWorld, *testing.T, string) func() {
	const kill = "systemctl kill kinstall-etcd-proxy.service --signal="
	return func(s *sickWorld, t *testing.T, host string) func() {
		s.ssh(t, host, kill+signal)
		return func() {
			if out, err := s.lab.SSH(context.Background(), host, kill+"CONT").CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", host, err, out)
			}
		}
	}
}

// forceElection freezes the leader until the other members have elected a new one.
func (s *sickWorld) forceElection(t *testing.T, host string) func() {
	old, _ := s.etcdStatus(t, host)
	defer s.inject(t, "frozen-etcd", host)()
	t.Logf("the election took %s", eventually(t, failoverBound, "a new leader", func() string {
		if _, leader := s.etcdStatus(t, otherHosts(s.members, host)[0]); leader == old || leader == 0 {
			return "there is none"
		}
		return ""
	}))
	return func() {}
}

func (s *sickWorld) defragmentAll(t *testing.T, _ string) func() {
	for _, host := range s.members {
		begin := time.Now()
		if _, err := s.etcd[host].Defragment(t.Context(), s.etcd[host].Endpoints()[0]); err != nil {
			t.Errorf("defragment %s: %v", host, err)
		}
		t.Logf("the defragmentation of %s took %.1f s", host, time.Since(begin).Seconds())
	}
	return func() {}
}
