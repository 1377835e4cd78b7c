package health

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

func TestLostPacketsNeedEvidence(t *testing.T) {
	inv := &inventory.Inventory{Network: inventory.Network{Kind: inventory.NetworkFlannel, Backend: inventory.FlannelVXLAN}}
	for lines, want := range map[string]string{
		"checked eth0":                     "the cause is unknown. On a, forwarding is on",
		"offload flannel.1":                "the cause is unknown",
		"uncounted policy drop":            "the cause is unknown",
		"offload flannel.1;ping 10.1.0.2":  "ping arrives and TCP does not",
		"counted -j DROP;forwarding x":     "forwarding is off",
		"counted -j DROP":                  "packets were dropped during the test, by `-j DROP` on a",
		"overridden blackhole 10.1.0.0/25": "a route or a routing rule blocks",
		"route 10.1.0.2":                   "the route to a pod is missing",
	} {
		if got := evidenceOf(map[string]fact.PodView{"a": {Evidence: strings.Split(lines, ";")}}).explainLoss(inv, fact.Set{}); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", lines, got, want)
		}
	}
}
