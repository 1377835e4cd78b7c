package check

import (
	"crypto/x509"
	"path/filepath"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/pki"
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
		if err := checkPodAdopted(c.kubelet, c.pod, fact.PodAdoption); (err == nil) != c.want {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// An API server must serve the certificate that was last written to its host, or a renewal of it.
func TestAPIServersServeTheirLatestKey(t *testing.T) {
	cas, err := pki.Open(filepath.Join(t.TempDir(), "pki"), pki.Options{})
	if err != nil {
		t.Fatal(err)
	}
	issue := func(name string) *x509.Certificate {
		if !cas.Exists(plan.AuthorityKubernetes) {
			if err := cas.Create(resource.Authority{Name: plan.AuthorityKubernetes, CommonName: "kubernetes-ca", Validity: 24 * time.Hour}); err != nil {
				t.Fatal(err)
			}
		}
		text, _, err := cas.Issue(t.Context(), resource.Certificate{Authority: plan.AuthorityKubernetes, CommonName: name, Server: true, Validity: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		certificate, err := resource.ParseCertificate(text)
		if err != nil {
			t.Fatal(err)
		}
		return certificate
	}
	own, before := issue("kube-apiserver"), issue("kube-apiserver")
	renewed := *own
	renewed.Raw, renewed.NotAfter = nil, own.NotAfter.Add(time.Hour)
	e := New(&step.Session{}, nil)
	e.SetPendingRecord(plan.NewStepID("shaolin", resource.NewID("cert", plan.APIServerCertificate)), fact.Record{Content: resource.PublicKeyDigest(own)})
	for _, c := range []struct {
		name   string
		served []*x509.Certificate
		fails  bool
	}{
		{"as written", []*x509.Certificate{own}, false},
		{"renewed on the host", []*x509.Certificate{&renewed}, false},
		{"the previous one", []*x509.Certificate{before}, true},
	} {
		if err := e.servesCertificate("shaolin")(t.Context(), c.served); (err != nil) != c.fails {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
