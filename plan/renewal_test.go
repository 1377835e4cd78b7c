package plan

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// An etcd member can't restart while another member is down, so its certificates can't be renewed.
func TestPostponedRenewalNamesTheOutage(t *testing.T) {
	for down, postponed := range map[string]bool{"master-1": true, "worker-0": false} {
		t.Run(down, func(t *testing.T) {
			story(t, func(rt *rapid.T) {
				w, d := simulatedCluster(t, rt)
				p := compileWith(t, loadDraft(t, d), modelCA()).SkipUnreachable()
				w.powerCut(down)
				if f := p.Diff(w.observe(p)).PostponedRenewal(); f != nil {
					rt.Fatalf("no certificate is due, but: %s", f.Summary)
				}
				expiry := benchTime.Add(p.Inventory.Cluster.CertValidity)
				w.clock = expiry.Add(-10 * 24 * time.Hour)
				f := p.Diff(w.observe(p)).PostponedRenewal()
				if (f != nil) != postponed {
					rt.Fatalf("finding = %v, want one: %t", f, postponed)
				}
				if postponed && (!strings.Contains(f.Summary, expiry.UTC().Format("2006-01-02 15:04 UTC")) || !strings.Contains(f.Hint, "-forget master-1")) {
					rt.Errorf("the finding lacks the time of the outage, or the way out: %+v", f)
				}
			})
		})
	}
}
