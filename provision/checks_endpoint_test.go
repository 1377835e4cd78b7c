package provision

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// trustingAuthorities is an Authorities that trusts a test server.
type trustingAuthorities struct {
	fleet.Authorities
	roots *x509.CertPool
}

func (a trustingAuthorities) ClientTLS(string, string, []string, time.Duration) (*tls.Config, error) {
	return &tls.Config{RootCAs: a.roots, MinVersion: tls.VersionTLS12}, nil
}

// When the load balancer's port changes, each load balancer listens on the old port until its
// rolling update. The health check therefore accepts an answer on the old port too.
func TestEndpointAtTheOldPort(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	closed := httptest.NewServer(http.NotFoundHandler())
	closed.Close()
	port := func(s *httptest.Server) int {
		return s.Listener.Addr().(*net.TCPAddr).Port
	}
	f := newFleet(t, fleet.Options{}, "emei")
	f.inventory.Cluster.Endpoint = inventory.Endpoint{Host: "example.com", Port: 8443}
	e := f.executor()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	e.Fleet.Authorities, e.delta = trustingAuthorities{e.Fleet.Authorities, roots}, &plan.Delta{}
	for _, c := range []struct {
		name     string
		now, old int
		holds    bool
	}{
		{"already updated", port(server), port(closed), true},
		{"not updated yet", port(closed), port(server), true},
		{"its port stays", port(server), 0, true},
		{"nobody listens", port(closed), 0, false},
	} {
		f.inventory.LoadBalancer = &inventory.LoadBalancer{Kind: inventory.BalancerNginx, Hosts: []string{"emei"}, Port: c.now}
		err := realChecks(e).Try(t.Context(), resource.Check{Kind: resource.CheckEndpoint, Host: "emei", OldPort: c.old})
		if (err == nil) != c.holds {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// Executor.Look returns the result of each health check without retrying, and needs no lock.
func TestLook(t *testing.T) {
	t.Parallel()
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
