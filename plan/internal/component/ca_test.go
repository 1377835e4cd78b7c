package component_test

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function `warnings` compiles an inventory and returns the detail text of each warning.
func warnings(t *testing.T, inv *inventory.Inventory, cas plan.Authorities) []string {
	t.Helper()
	_, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, plantest.Digests(inv)), nil, cas, plantest.OperatorFiles(inv))
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	var details []string
	for _, d := range diags {
		if d.Severity == hcl.DiagWarning {
			details = append(details, d.Detail)
		}
	}
	return details
}

// When the inventory's key algorithm changes, an existing CA keeps its key, and kinstall shows a
// warning. The certificates that the CA signs get new keys with the new algorithm.
func TestCAKeepsKeyWhenAlgorithmChanges(t *testing.T) {
	inv := plantest.Load(t, "lab")
	cas := plantest.EndingAt(t, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
	if got := warnings(t, inv, cas); len(got) > 0 {
		t.Errorf("warned without reason: %q", got)
	}
	inv.PKI.KeyAlgorithm = string(resource.KeyRSA4096)
	got := warnings(t, inv, cas)
	if len(got) != 3 || !strings.Contains(got[0], `the existing CA "kubernetes" keeps its ecdsa-p256 key`) {
		t.Errorf("got %q", got)
	}
	p := plantest.CompileWith(t, inv, cas)
	for _, s := range p.Steps {
		if c, ok := s.Resource.(resource.Certificate); ok && c.Key != resource.KeyRSA4096 {
			t.Errorf("%s has a key of %q", s.ID(), c.Key)
		}
	}
	if got := warnings(t, inv, plantest.NoAuthorities{}); len(got) > 0 {
		t.Errorf("got warnings about CAs that do not exist yet: %q", got)
	}
}

// The type `below` simulates a pki directory whose CAs are intermediate CAs, signed by a parent CA.
type below struct{ plantest.EndingAuthorities }

func (below) Chain(name string) []byte { return []byte("the chain of " + name) }

// If the cluster's CA is an intermediate CA, hosts trust only that CA for client certificates. Pods
// get the whole chain, up to the root CA.
func TestIntermediateCAs(t *testing.T) {
	p := plantest.CompileWith(t, plantest.Load(t, "lab"), below{plantest.EndingAt(t, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))})
	parts := map[string]resource.Part{}
	for _, s := range p.Steps {
		switch r := s.Resource.(type) {
		case resource.AuthorityFile:
			parts[r.Path] = r.Part
		case resource.Certificate:
			if got, want := string(r.Chain), "the chain of "+r.Authority; got != want {
				t.Errorf("%s is served with %q, want %q", s.ID(), got, want)
			}
		case resource.File:
			if r.Path == layout.KubeletConfig && !strings.Contains(r.Content, "clientCAFile: "+layout.ClientCAFile) {
				t.Errorf("%s does not verify clients by the intermediate:\n%s", s.ID(), r.Content)
			}
		}
	}
	want := map[string]resource.Part{
		layout.CAFile: resource.PartBundle, layout.ClientCAFile: resource.PartCertificate, layout.CAKeyFile: resource.PartPrivateKey, layout.FrontProxyCAFile: resource.PartCertificate,
		layout.SaKeyFile: resource.PartPrivateKey, layout.SaPublicFile: resource.PartPublicKey, layout.EtcdCAFile: resource.PartCertificate,
		layout.EtcdProxyCAFile: resource.PartBundle,
	}
	for _, ca := range []string{"/etcd-ca", "/front-proxy-ca"} {
		want[layout.RenewalDirectory+ca+".crt"], want[layout.RenewalDirectory+ca+".key"] = resource.PartOwn, resource.PartPrivateKey
	}
	if diff := cmp.Diff(want, parts); diff != "" {
		t.Errorf("parts on hosts (-want +got):\n%s", diff)
	}
	for pod, flags := range map[string][]string{
		layout.APIServerPod:  {"--client-ca-file=" + layout.ClientCAFile, "--kubelet-certificate-authority=" + layout.CAFile},
		layout.ControllerPod: {"--client-ca-file=" + layout.ClientCAFile, "--cluster-signing-cert-file=" + layout.ClientCAFile, "--cluster-signing-key-file=" + layout.CAKeyFile, "--root-ca-file=" + layout.CAFile},
	} {
		hasFlags(t, p, pod, flags, nil)
	}
}

// hasFlags checks the required and forbidden flags of a static pod on every control-plane node.
func hasFlags(t *testing.T, p *plan.Plan, pod string, must, mustNot []string) {
	t.Helper()
	seen := 0
	for _, s := range p.Steps {
		r, ok := s.Resource.(resource.StaticPod)
		if !ok || r.Name != pod {
			continue
		}
		seen++
		for _, flag := range must {
			if !strings.Contains(r.Manifest, flag+"\n") && !strings.Contains(r.Manifest, flag+"\"") && !strings.Contains(r.Manifest, flag+"'") {
				t.Errorf("%s has no %s", s.ID(), flag)
			}
		}
		for _, flag := range mustNot {
			if strings.Contains(r.Manifest, flag) {
				t.Errorf("%s has %s", s.ID(), flag)
			}
		}
	}
	if seen == 0 {
		t.Errorf("no pod %s", pod)
	}
}

// With an external signer, no host gets the CA's key. Features that need the key are disabled, with
// a warning.
func TestExternalSignerCAs(t *testing.T) {
	inv := plantest.Load(t, "lab")
	inv.PKI.Signers = []*inventory.Signer{{Kind: inventory.SignerCommand, Authorities: []string{plan.AuthorityKubernetes, plan.AuthorityEtcd}, Place: "lab.hcl:7"}}
	cas := plantest.EndingAt(t, time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
	if got := warnings(t, inv, cas); len(got) != 1 || !strings.Contains(got[0], "signer at lab.hcl:7") || !strings.Contains(got[0], "CertificateSigningRequests") {
		t.Errorf("warned of %q", got)
	}
	p := plantest.CompileWith(t, inv, cas)
	for _, s := range p.Steps {
		switch r := s.Resource.(type) {
		case resource.AuthorityFile:
			if r.Path == layout.CAKeyFile {
				t.Errorf("%s: a key that is not there", s.ID())
			}
		case resource.Certificate:
			if want := r.Authority != plan.AuthorityFrontProxy; r.Remote != want {
				t.Errorf("%s: signed elsewhere: %v", s.ID(), r.Remote)
			}
		case resource.Authority:
			if want := r.Name == plan.AuthorityKubernetes || r.Name == plan.AuthorityEtcd; r.Remote != want {
				t.Errorf("%s: kept elsewhere: %v", s.ID(), r.Remote)
			}
		}
	}
	hasFlags(t, p, layout.ControllerPod, []string{"--root-ca-file=" + layout.CAFile}, []string{"cluster-signing", layout.CAKeyFile})
}
