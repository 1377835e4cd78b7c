package render_test

import (
	"io"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/render"
)

// Each case checks the output of render.Explain for one step. The plans come from the list `cases`,
// which the other golden file tests also use.
func TestExplain(t *testing.T) {
	for _, c := range []struct {
		name, of string
		step     plan.StepID
		scripts  render.Scripts
	}{
		{"explain-member", "rollout", "", render.Scripts{Scripts: []render.Script{{Text: "systemctl restart -- etcd.service\n"}}}},
		{"explain-reverts", "first-install", "shaolin/route:10.244.2.0/24", render.Scripts{Scripts: []render.Script{{Text: "ip -batch -\n", Input: "route replace 10.244.2.0/24\n"}}}},
		{"explain-gate", "first-install", "(cluster)/gate:etcd", render.Scripts{Open: "nothing"}},
		{"explain-sensitive", "sensitive", "wudang/authorityfile:/etc/etcd/ca.key", render.Scripts{Open: "more"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			doc := kept(t, deltaOf(t, c.of))
			if c.step == "" {
				members := doc.Rollouts[0].Members
				m := members[len(members)-1]
				c.step = plan.NewStepID(m.Host, m.ID)
			}
			e, ok := render.Explain(&doc, c.step)
			if !ok {
				t.Fatalf("%s is not in %v", c.step, doc.Steps())
			}
			e.Scripts = c.scripts
			printed := rendered(t, func(w io.Writer) error { return render.ExplanationText(w, doc, e, render.Options{Width: 80}) })
			golden(t, c.name+".txt", printed)
			if strings.Contains(printed, secret) {
				t.Error("a secret is shown")
			}
		})
	}
	doc := kept(t, noChange(t))
	if _, ok := render.Explain(&doc, "emei/module:overlay"); ok {
		t.Error("what stays as it is is explained")
	}
}
