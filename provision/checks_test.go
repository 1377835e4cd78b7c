package provision

import (
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// After a version change, a kubelet may restart static pods shortly after its node becomes Ready.
// The health check must not pass while such a restart is still possible.
func TestStaticPodsAreAdopted(t *testing.T) {
	begun := time.Date(2026, 3, 14, 9, 26, 53, 0, time.UTC)
	kubelet := processStatus{identity: "1", since: begun, age: 2 * time.Second}
	old := kubelet
	old.age = 15 * time.Second
	for _, c := range []struct {
		name         string
		kubelet, pod processStatus
		want         bool
	}{
		{"the previous kubelet's pod", kubelet, processStatus{identity: "a", since: begun.Add(-time.Minute)}, false},
		{"the pod has stopped", kubelet, processStatus{since: begun.Add(-time.Minute)}, false},
		{"restarted", kubelet, processStatus{identity: "b", since: begun.Add(time.Second)}, true},
		{"left as it was", old, processStatus{identity: "a", since: begun.Add(-time.Minute)}, true},
		{"no kubelet", processStatus{age: time.Hour}, processStatus{identity: "a"}, false},
	} {
		if err := checkPodAdopted(c.kubelet, c.pod, podAdoptionTime); (err == nil) != c.want {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// An API server must serve the certificate chain that was last written to its host. During the
// rollout of a new chain, that can still be the old chain.
func TestAPIServersMayServeEitherChain(t *testing.T) {
	f := newFleet(t, fleet.Options{}, "shaolin")
	issue := func(name string) (*x509.Certificate, []byte) {
		if !f.authorities.Exists(plan.AuthorityKubernetes) {
			if err := f.authorities.Create(resource.Authority{Name: plan.AuthorityKubernetes, CommonName: "kubernetes-ca", Validity: 24 * time.Hour}); err != nil {
				t.Fatal(err)
			}
		}
		text, _, err := f.authorities.Issue(t.Context(), resource.Certificate{Authority: plan.AuthorityKubernetes, CommonName: name, Server: true, Validity: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		certificate, err := resource.ParseCertificate(text)
		if err != nil {
			t.Fatal(err)
		}
		return certificate, text
	}
	own, ownPEM := issue("kube-apiserver")
	before, beforePEM := issue("the previous intermediate")
	now, _ := issue("the current intermediate")
	f.Machines["shaolin"].State.Put(resource.NewID("cert", plan.APIServerCertificate), fact.Record{
		Files: map[string]string{plan.APIServerCertificate: resource.SHA256(append(ownPEM, beforePEM...))},
	})
	e := clusterChecks{Executor: f.executor()}
	for _, c := range []struct {
		name   string
		served []*x509.Certificate
		fails  bool
	}{
		{"as written", []*x509.Certificate{own, before}, false},
		{"with another chain", []*x509.Certificate{own, now}, true},
		{"without its chain", []*x509.Certificate{own}, true},
		{"another one", []*x509.Certificate{now, before}, true},
	} {
		if err := e.servesCertificate("shaolin")(t.Context(), c.served); (err != nil) != c.fails {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// Executor.Look returns the result of each health check without retrying, and needs no lock.
func TestLook(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	f := newUnlockedFleet(t, fleet.Options{}, "emei")
	f.inventory.Cluster.Endpoint = inventory.Endpoint{Host: "example.com", Port: 8443}
	f.inventory.LoadBalancer = &inventory.LoadBalancer{Kind: inventory.BalancerNginx, Hosts: []string{"emei"}, Port: server.Listener.Addr().(*net.TCPAddr).Port}
	e := f.executor()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	e.Fleet.Authorities = trustingAuthorities{e.Fleet.Authorities, roots}
	answers, gone := resource.Check{Kind: resource.CheckEndpoint, Host: "emei"}, resource.Check{Kind: resource.CheckEndpoint, Host: "songshan"}
	failed := e.Look(t.Context(), &plan.Delta{}, []resource.Check{answers, gone})
	if len(failed) != 1 || failed[gone] == nil {
		t.Errorf("got %v", failed)
	}
}
