package inventory

import (
	"strings"
	"testing"
)

func TestSettingsWithoutClusterDNS(t *testing.T) {
	for _, setting := range []string{"", `upstreams = ["192.0.2.53"]`, `upstreams = []`, `version = "1.12.0"`} {
		inv, _, diags := loadText(`cluster "c" { version = "1.36.3" }
host "a" {
  address = "10.0.0.1"
  roles   = ["etcd", "control-plane"]
  taints  = []
}
dns {
  kind = "none"
  `+setting+"\n}\n", Options{})
		if inv == nil {
			t.Fatal(render(t, nil, diags))
		}
		if got := render(t, nil, diags); strings.Contains(got, "installs no cluster DNS") != (setting != "") {
			t.Errorf("%q: diagnostics:\n%s", setting, got)
		}
		if _, _, again := loadText(string(Resolved(inv)), Options{}); len(again) != len(diags) {
			t.Errorf("%q: the canonical form has other diagnostics:\n%s", setting, render(t, nil, again))
		}
	}
}
