package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/pki"
)

// redundantInventory is labInventory without its single points of failure.
var redundantInventory = strings.Replace(labInventory, `hosts = ["emei"]`, "hosts = [\"emei\", \"wudang\"]\n  vip   = \"10.27.52.40\"", 1) + `
host "kunlun" {
  address = "10.27.52.81"
  roles   = ["worker"]
}
`

// Only validate warns about single points of failure. The other commands don't, because they may
// run from cron, which would mail the warning on every run.
func TestOnlyValidateWarnsAboutSinglePointsOfFailure(t *testing.T) {
	const warning = "Single point of failure"
	th := newTestHarness(t)
	if code := th.run("validate", "lab.hcl"); code != exit.OK || strings.Count(th.err.String(), warning) != 2 {
		t.Errorf("validate: %d\n%s", code, th.err.String())
	}
	if code := th.run("validate", "-json", "lab.hcl"); code != exit.OK || strings.Count(th.out.String(), warning) != 2 {
		t.Errorf("validate -json: %d\n%s", code, th.out.String())
	}
	if code := th.run("plan", "lab.hcl"); code != exit.OK || strings.Contains(th.err.String(), warning) {
		t.Errorf("plan: %d\n%s", code, th.err.String())
	}
}

func TestDocumentedInventoriesHaveNoSinglePointOfFailure(t *testing.T) {
	for _, page := range []string{"README.md", "docs/getting-started/tutorial.md"} {
		t.Run(page, func(t *testing.T) {
			text, err := os.ReadFile("../../" + page)
			if err != nil {
				t.Fatal(err)
			}
			th := newTestHarness(t)
			write(t, "inventory.hcl", string(regexp.MustCompile("(?s)```hcl\n(.*?)```").FindSubmatch(text)[1]))
			if code := th.run("validate", "inventory.hcl"); code != exit.OK || strings.Contains(th.err.String(), "Single point") {
				t.Errorf("%d\n%s", code, th.err.String())
			}
		})
	}
}

func TestKubeconfigContexts(t *testing.T) {
	for name, tc := range map[string]struct {
		inventory, user, current string
		servers                  map[string]string // by context
	}{
		"starter": {string(inventory.Starter()), "", "my-cluster", map[string]string{
			"my-cluster": "192.0.2.11:6443", "my-cluster@master-1": "192.0.2.11:6443", "my-cluster@master-2": "192.0.2.12:6443", "my-cluster@master-3": "192.0.2.13:6443",
		}},
		"one load balancer": {labInventory, "anna", "wuxia-anna", map[string]string{
			"wuxia-anna": "10.27.52.72:8443", "wuxia-anna@shaolin": "10.27.53.32:6443", "wuxia-anna@wudang": "10.24.138.208:6443", "wuxia-anna@emei": "10.27.52.72:6443",
		}},
		"virtual IP": {redundantInventory, "", "wuxia", map[string]string{"wuxia": "10.27.52.40:8443"}},
	} {
		t.Run(name, func(t *testing.T) {
			newTestHarness(t)
			write(t, "lab.hcl", tc.inventory)
			inv, _, diags := inventory.Load("lab.hcl", inventory.Options{})
			if diags.HasErrors() {
				t.Fatal(diags)
			}
			inv.PKI.Dir = filepath.Join(t.TempDir(), "pki")
			store, err := pki.Open(inv.PKI.Dir, pki.Options{})
			if err != nil {
				t.Fatal(err)
			}
			if err := store.Create(resource.Authority{Name: plan.AuthorityKubernetes, CommonName: "kubernetes", Validity: 10 * 365 * 24 * time.Hour}); err != nil {
				t.Fatal(err)
			}
			content, err := pipeline.Kubeconfig(t.Context(), inv, nil, pipeline.Login{User: tc.user, Namespace: "shop"}, func(*plan.Plan) error { return nil })
			if err != nil {
				t.Fatal(err)
			}
			config, err := clientcmd.Load(content)
			if err != nil {
				t.Fatal(err)
			}
			if err := clientcmd.Validate(*config); err != nil || config.CurrentContext != tc.current {
				t.Fatalf("current context %q: %v", config.CurrentContext, err)
			}
			servers := map[string]string{}
			for name, context := range config.Contexts {
				cluster := config.Clusters[context.Cluster]
				servers[name] = strings.TrimPrefix(cluster.Server, "https://")
				if context.Namespace != "shop" || len(cluster.CertificateAuthorityData) == 0 {
					t.Errorf("%s lacks the namespace or the CA", name)
				}
			}
			if diff := cmp.Diff(tc.servers, servers); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}
