package provision

import (
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/provision/addon"
	"github.com/kinstall/kinstall/provision/cluster"
)

const upgradedChart = `
{{- if .Release.IsUpgrade }}
{apiVersion: v1, kind: ServiceAccount, metadata: {name: migrator}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: migration, annotations: {helm.sh/hook: pre-upgrade}}, data: {to: "{{ .Values.a }}"}}
{{- else }}
{apiVersion: v1, kind: ConfigMap, metadata: {name: first}}
{{- end }}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: "hashed-{{ sha256sum .Values.a | trunc 8 }}"}, data: {a: "{{ .Values.a }}"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: "revision-{{ .Release.Revision }}"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: random}, data: {a: "id {{ randAlpha 9 }} and {{ .Values.a }}"}}
`

func reviewedUpgrade(t *testing.T, w *addonWorld) {
	blocks := func(value, hash string) []string {
		return []string{w.chart(t, "reviewed", upgradedChart, `values = { a = "`+value+`" }`),
			w.manifest(t, "generated", "{apiVersion: v1, kind: ConfigMap, metadata: {name: generated-"+hash+"}, data: {b: "+value+"}}")}
	}
	w.apply(t, blocks("one", "2b4c5d6f7g")...)
	shows(t, w.apply(t, blocks("two", "8h9k2m4t5b")...), "runs the hook ConfigMap migration", "+ to: two", "- a: one", "- b: one", "id (known after apply) and two")
	shows(t, w.look(t, blocks("three", "8h9k2m4t5b")...), "- to: two")
}

// offlineUpgrade compares the rendering of `kinstall diff` with the objects that `helm upgrade` leaves.
func offlineUpgrade(t *testing.T, w *addonWorld) {
	w.blocks = w.chart(t, "offline", upgradedChart, `values = { a = "two" }`)
	w.helm(t, "install offline ./offline -n offline --create-namespace --set a=one")
	w.helm(t, "upgrade offline ./offline -n offline --set a=two")
	inv := w.inventory(t)
	r := cluster.RenderOffline(must[*addon.Chart](t)(addon.LoadChart(t.Context(), inv.Addons[0], inv.Cluster.Version, nil))).Upgrade()
	var got []string
	for _, o := range r.Objects {
		got = append(got, strings.ToLower(o.Kind+"/"+o.Name))
	}
	for _, h := range r.Hooks {
		got = append(got, strings.ToLower(strings.ReplaceAll(h.Object, " ", "/")))
	}
	slices.Sort(got)
	w.expect(t, strings.Join(got, "\n"), "get configmaps,serviceaccounts -n offline -o name")
}
