package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/release"
)

// The etcd proxy needs HAProxy, although the inventory's load balancer is nginx.
func TestBundleHasHAProxy(t *testing.T) {
	th := newTestHarness(t)
	th.edit = func(p *plan.Plan) {
		store, err := pki.Open("pki", pki.Options{})
		if err != nil {
			t.Fatal(err)
		}
		digests := map[string]string{}
		for _, r := range plan.Releases(th.inv) {
			digests[r.Location] = strings.Repeat("0", 64)
		}
		compiled, diags := plan.Compile(th.inv, plan.ProposeLock(th.inv, inventory.Lock{}, digests), nil, store, nil)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		p.Steps = compiled.Steps
	}
	// This machine returns the request for packages in place of the archive.
	write(t, "machine", `grep '^repository ' || echo debian/12//x86_64`)
	if code := th.run("bundle", "lab.hcl", "-out", "site", "-packages-from", "sh machine"); code != exit.OK {
		t.Fatalf("%d\n%s", code, th.err.String())
	}
	if request, err := os.ReadFile(filepath.Join("site", release.PackagesLocation("debian-12-amd64"))); !regexp.MustCompile(`\bhaproxy\b`).Match(request) {
		t.Errorf("%s%v", request, err)
	}
}
