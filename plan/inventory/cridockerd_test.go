package inventory

import (
	"slices"
	"testing"

	"github.com/hashicorp/hcl/v2"
)

func TestStreamingWithCRIDockerd(t *testing.T) {
	for _, tc := range []struct {
		version, gate string
		warned        bool
	}{
		{"1.35.4", "", false},
		{"1.36.3", "false", false},
		{"1.37.3", "false", false},
		{"1.38.0-rc.0", "", true},
		{"1.38.0", "", true},
	} {
		inv, _, diags := loadText(withVersion(tc.version, `runtime "docker" {}`), Options{})
		if inv == nil {
			t.Fatal(render(t, nil, diags))
		}
		warned := slices.ContainsFunc(diags, func(d *hcl.Diagnostic) bool { return d.Summary == brokenStreaming.summary })
		if gate := inv.APIServerGates()[webSocketsGate]; gate != tc.gate || warned != tc.warned {
			t.Errorf("got the gate %q and warned = %t, want %+v", gate, warned, tc)
		}
	}
}
