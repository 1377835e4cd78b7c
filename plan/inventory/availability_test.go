package inventory

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
)

func TestSinglePointsOfFailure(t *testing.T) {
	const base = `cluster "c" {
  version = "1.36.3"
  # cluster
}
host "cp" {
  count   = 3
  address = "10.0.0.${count.index + 1}"
  roles   = ["etcd", "control-plane"]
}
host "a" {
  address = "10.0.0.11"
  roles   = ["worker"] # a
}
host "b" {
  address = "10.0.0.12"
  roles   = ["worker"]
  # b
}
# more
`
	const (
		one = `hosts = ["a"]`
		two = `hosts = ["a", "b"]`
		vip = two + "\nvip = \"10.0.0.40\""
	)
	balancer := func(kind, body string) string { return fmt.Sprintf("load_balancer %q {\n%s\n}", kind, body) }
	own := func(name string) string { return fmt.Sprintf("endpoint = \"%s:6443\"\ncert_sans = [%[1]q]", name) }
	etcdOn := func(n int) []string {
		return []string{`["etcd", "control-plane"]`, fmt.Sprintf(`count.index < %d ? ["etcd", "control-plane"] : ["control-plane"]`, n)}
	}
	for _, tc := range []struct {
		name  string
		edits []string // pairs of old and new text
		line  string   // part of the line that the warning points to; "" for no warning
		text  string
	}{
		{name: "local load balancers"},
		{name: "virtual IP", edits: []string{"# more", balancer("nginx", vip)}},
		{name: "name of the virtual IP", edits: []string{"# more", balancer("nginx", vip), "# cluster", `endpoint = "api.example.com:8443"`}},
		{name: "external load balancer", edits: []string{"# more", balancer("external", ""), "# cluster", own("api.example.com")}},
		{name: "DNS name for users", edits: []string{"# cluster", own("api.example.com")}},
		{name: "own load balancer in front of two", edits: []string{"# more", balancer("haproxy", two), "# cluster", own("10.0.0.99")}},
		{name: "one control-plane node", edits: []string{"count   = 3", "count = 1", "# more", balancer("nginx", one)}},
		{name: "pods on the control plane", edits: []string{"# b", `taints = ["x:NoSchedule"]`, "count   = 3", "count = 3\ntaints = []"}},
		{name: "soft taint", edits: []string{"# b", `taints = ["x:PreferNoSchedule"]`}},

		{"one load balancer", []string{"# more", balancer("nginx", one)}, one, `"a" fails, workers and users can't reach the API: it runs the only`},
		{"no virtual IP", []string{"# more", balancer("haproxy", two)}, two, `"a" fails, workers and users can't reach the API: without a vip`},
		{"name without a virtual IP", []string{"# more", balancer("haproxy", two), "# cluster", `endpoint = "api.example.com:8443"`}, two, "Add a vip"},
		{"endpoint beside the virtual IP", []string{"# more", balancer("nginx", vip), "# cluster", `endpoint = "b:8443"`}, "endpoint", `write "10.0.0.40:8443"`},
		{"endpoint is one node", []string{"# cluster", `endpoint = "cp-1:6443"`}, "endpoint", `"cp-1" fails, users of the endpoint`},
		{"one etcd member", etcdOn(1), "etcd", "no quorum"},
		{"two etcd members", etcdOn(2), "etcd", "no quorum"},
		{"one CoreDNS pod", []string{"# more", "dns {\nreplicas = 1\n}"}, "replicas", "only CoreDNS pod"},
		{"one untainted worker", []string{"# b", `taints = ["x:NoSchedule"]`}, "# a", `"a" fails, its pods can't move`},
		{"one active worker", []string{"# b", `state = "drained"`}, "# a", "Add a worker"},
		{"one target", []string{"# b", `labels = { web = "yes" }`, "# more", balancer("nginx", vip+"\nlisten \"web\" {\nport = 443\ntarget_port = 30443\nlabels = { web = \"yes\" }\n}")}, "listen", `"b" fails, the listener "web"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			source := strings.NewReplacer(tc.edits...).Replace(base)
			inv, _, diags := loadText(source, Options{Availability: true})
			if inv == nil {
				t.Fatal(render(t, nil, diags))
			}
			var found []string
			for _, diag := range diags {
				if diag.Summary != problem.SinglePoint.Summary {
					continue
				}
				found = append(found, diag.Detail+" "+Hint(diag))
				if line := strings.Split(source, "\n")[diag.Subject.Start.Line-1]; !strings.Contains(line, tc.line) {
					t.Errorf("the warning points to %q, want %q", line, tc.line)
				}
			}
			if _, _, again := loadText(string(Resolved(inv)), Options{Availability: true}); len(again) != len(diags) {
				t.Errorf("the canonical form has other diagnostics:\n%s", render(t, nil, again))
			}
			if tc.line == "" && len(diags) > 0 || tc.line != "" && (len(found) != 1 || !strings.Contains(found[0], tc.text)) {
				t.Errorf("want %q, got:\n%s", tc.text, render(t, nil, diags))
			}
		})
	}
}

func TestExamplesHaveNoSinglePointOfFailure(t *testing.T) {
	files, err := filepath.Glob("../../inventories/*.hcl")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range append(files, "../../inventories/vagrant/inventory.hcl", "starter.hcl") {
		// Skip lab.hcl, which accepts single points of failure in order to use fewer machines.
		if filepath.Base(file) == "lab.hcl" || strings.HasSuffix(file, ".lock.hcl") {
			continue
		}
		if _, _, diags := loadDisk(t, file, Options{Availability: true}); len(diags) > 0 {
			t.Errorf("%s:\n%s", file, render(t, nil, diags))
		}
	}
}
