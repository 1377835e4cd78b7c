package fleet

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/sshtest"
)

// heldRequests is a fake API with pending CSRs.
type heldRequests struct {
	held    []resource.CertificateRequest
	decided map[string][]string // the reasons for denial, by CSR name
	fails   string
	gone    string
}

func (h *heldRequests) ServingRequests(context.Context) ([]resource.CertificateRequest, error) {
	return h.held, nil
}

func (h *heldRequests) Decide(_ context.Context, r resource.CertificateRequest, misfits []string) (bool, error) {
	switch r.Name {
	case h.fails:
		return false, errors.New("no")
	case h.gone:
		return false, nil
	}
	h.decided[r.Name] = misfits
	return true, nil
}

// Only CSRs of the inventory's nodes are approved or denied, and one failure does not block the
// other CSRs. CSRs that someone else already approved or denied are not reported.
func TestDecide(t *testing.T) {
	api := &heldRequests{decided: map[string][]string{}, fails: "csr-b", gone: "csr-e", held: []resource.CertificateRequest{
		{Name: "csr-a", Username: "system:node:emei"}, {Name: "csr-b", Username: "system:node:emei"}, {Name: "csr-c", Username: "system:node:mallory"}, {Name: "csr-d", Username: "system:node:emei"},
		{Name: "csr-e", Username: "system:node:emei"},
	}}
	decisions, err := DecideRequests(t.Context(), api, map[string]resource.Certificate{"system:node:emei": {CommonName: "system:node:emei"}})
	if err == nil {
		t.Error("a request that could not be decided on is no error")
	}
	var lines []string
	for _, d := range decisions {
		line, _, _ := strings.Cut(d.String(), ":  ")
		lines = append(lines, line[:min(len(line), 59)])
	}
	want := []string{
		`csr-a from system:node:emei is denied: it is for the signer`,
		`csr-c from "system:node:mallory" is left pending: the reque`,
		`csr-d from system:node:emei is denied: it is for the signer`,
	}
	if diff := cmp.Diff(want, lines); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if len(api.decided) != 2 || len(api.decided["csr-a"]) == 0 || api.decided["csr-c"] != nil {
		t.Errorf("decided: %v", api.decided)
	}
}

// If no API server answers, CSR approval stops and reports the reason.
func TestApproveWithoutAPI(t *testing.T) {
	f := oneHost(t, Options{}, sshtest.Options{})
	if err := f.Authorities.Create(resource.Authority{Name: plan.AuthorityKubernetes, CommonName: "kubernetes-ca", Validity: 24 * time.Hour}); err != nil {
		t.Fatal(err)
	}
	f.Inventory.Hosts[0].Roles = []string{inventory.RoleMaster}
	step := plan.Step{Host: "shaolin", Resource: resource.ServingCertificate{Certificate: resource.RotatedCertificate{Wanted: resource.Certificate{Path: "/current.pem", CommonName: "system:node:shaolin"}}}}
	begin := time.Now()
	decisions, err := f.approveWithin(t.Context(), &plan.Plan{Inventory: f.Inventory, Steps: []plan.Step{step}}, 5*time.Second)
	if err == nil || len(decisions) > 0 || !strings.Contains(err.Error(), "timed out after 5s") || !strings.Contains(err.Error(), "API server shaolin") {
		t.Errorf("%v, %v", decisions, err)
	}
	if took := time.Since(begin); took > 30*time.Second {
		t.Errorf("took %s", took)
	}
}

// If the context is canceled, DecideRequests stops at the first error and does not report one for
// each CSR.
func TestDecideStopsWhenCanceled(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	api := &heldRequests{decided: map[string][]string{}, fails: "csr-a"}
	for range 3 {
		api.held = append(api.held, resource.CertificateRequest{Name: "csr-a", Username: "system:node:emei"})
	}
	cancel()
	_, err := DecideRequests(ctx, api, map[string]resource.Certificate{"system:node:emei": {CommonName: "system:node:emei"}})
	if err == nil || err.Error() != "no" {
		t.Errorf("%v", err)
	}
}
