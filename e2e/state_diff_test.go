package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/render"
)

// TestStateDiff compares `kinstall diff`, in a clone without pki/, with the plan for a real cluster.
func TestStateDiff(t *testing.T) {
	partOf(t, "states")
	const lastWorker = `, kunlun = "22"`
	w := newServiceWorld(t, "e2e-diff", nil, `, taishan = "23"`, "")
	w.edit(t, lastWorker, "")
	w.shell(t, `mkdir -p chart/templates; printf 'apiVersion: v2\nname: chart\nversion: 1.0.0\n' >chart/Chart.yaml
		object() { printf -- '---\napiVersion: v1\nkind: %s\nmetadata: {name: %s, namespace: default}\n%s\n' "$@"; }
		object ConfigMap plain 'data: {a: old}' Secret plain 'stringData: {b: first}' >objects.yaml
		object ConfigMap rendered 'data: {a: "{{ .Values.a }}"}' Secret rendered 'stringData: {a: "{{ randAlpha 9 }}"}' >chart/templates/all.yaml
		printf 'addon "objects" { manifests = ["objects.yaml"] }\naddon "chart" {\nchart = "chart"\nvalues = { a = "old" }\n}\n' >>inventory.hcl`)
	w.apply(t)
	w.shell(t, "git init -q; git add *.hcl chart objects.yaml; git commit -qm installed")
	outline := func(t *testing.T, r result) []string {
		var doc render.Document
		if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil || len(doc.Changes)+len(doc.Problems) == 0 {
			t.Fatal(r)
		}
		lines := []string{fmt.Sprint("exit code ", r.code)}
		for _, p := range doc.Problems {
			lines = append(lines, p.Code)
		}
		for _, c := range doc.Changes {
			if doc.Applicable {
				lines = append(lines, fmt.Sprint(c.Host, " ", c.ID, " ", c.Action))
			}
		}
		for _, l := range doc.Intents {
			if l.Kind != "setting" && !strings.Contains(l.Text, "outage") && doc.Applicable { // the hosts record only some old values
				lines = append(lines, l.Text)
			}
		}
		for _, c := range doc.Changes {
			if strings.Contains(c.Name, "/coredns-") && c.Text != nil {
				lines = append(lines, c.Text.Before, c.Text.After)
			}
		}
		for _, risk := range doc.Risks {
			if risk.Destructive || risk.Kind == "restarts" || risk.Kind == "trust" {
				lines = append(lines, fmt.Sprint(risk.Code, risk.Hosts))
			}
		}
		// Packages, and the steps of a new machine, depend on what the machines' image has.
		return slices.DeleteFunc(slices.Sorted(slices.Values(lines)), func(line string) bool {
			return strings.HasPrefix(line, "kunlun ") || strings.Contains(line, " package:")
		})
	}
	add := func(block string) string { return "echo '" + block + "' >>inventory.hcl" }
	edit := func(script string) string { return "sed -i '" + script + "' inventory.hcl" }
	for name, change := range map[string]string{
		"a kubelet setting":  edit(`/failSwapOn/a maxPods = 50`),
		"an API server flag": add(`api_server { args = { v = "2" } }`),
		"kube-proxy's mode":  edit(`/^kube_proxy {/a mode = "nftables"`),
		"encryption":         add(`encryption { key = "one" }`),
		"an etcd flag":       edit(`/^etcd {/a args = { log-level = "warn" }`),
		"a certificate name": edit(`/^cluster /a cert_sans = ["api.example.com"]`),
		"the service range":  edit(`/^cluster /a service_cidr = "10.200.0.0/16"`),
		"DNS servers":        edit(`s/upstreams = \[]/upstreams = ["10.88.0.1"]/`),
		"a DNS plugin":       edit(`/upstreams = /a plugins = "log"`),
		"an administrator":   add(`authorization { administrators = ["anna"] }`),
		"a label":            edit(`/^host "worker"/a labels = { zone = "a" }`),
		"an upgrade":         edit("s/" + strings.Join(currentVersion(), "/") + "/"),
		"a new worker":       edit(`s/huashan = "21"/&` + lastWorker + "/"),
		"a removed worker":   edit(`s/huashan = "21"//`),
		"a chart's values":   edit(`s/"old"/"new"/`),
		"removed add-ons":    edit(`/^addon/,$d`),
		"a manifest":         "sed -i 's/old/new/; s/first/second/' objects.yaml",
	} {
		t.Run(name, func(t *testing.T) {
			clone := w.gitClone(t)
			clone.shell(t, change)
			w.shell(t, "git checkout -q .; "+change)
			want := outline(t, w.run(t, "plan", "-json", "-detailed-exitcode"))
			if diff := cmp.Diff(want, outline(t, clone.run(t, "diff", "HEAD", "-var", "lab=/unused", "-var", "mirror=/unused", "-json", "-detailed-exitcode"))); diff != "" {
				t.Errorf("-plan +diff:\n%s", diff)
			}
		})
	}
}
