package inventory

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory/internal/upstream"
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
		warned := slices.ContainsFunc(diags, func(d *hcl.Diagnostic) bool { return d.Summary == brokenStreaming.Summary })
		if gate := inv.APIServerGates()[webSocketsGate]; gate != tc.gate || warned != tc.warned {
			t.Errorf("got the gate %q and warned = %t, want %+v", gate, warned, tc)
		}
	}
}

func TestExistingClustersKeepCRIDockerd(t *testing.T) {
	for _, tc := range []struct{ locked, setting, want string }{
		{"", "", upstream.DefaultCRIDockerd},
		{upstream.DefaultCRIDockerd, "", upstream.DefaultCRIDockerd},
		{"0.3.24", "", "0.3.24"},
		{"0.3.24", `cri_dockerd_version = "0.4.4"`, "0.4.4"},
	} {
		lock := Lock{Artifacts: map[string]string{}}
		if tc.locked != "" {
			lock.Artifacts["github.com/Mirantis/cri-dockerd/releases/download/v"+tc.locked+"/cri-dockerd-"+tc.locked+".amd64.tgz"] = strings.Repeat("a", 64)
		}
		inv, _, diags := Load("/c.hcl", Options{HomeDir: "/home/user", ReadFile: func(file string) ([]byte, error) {
			if file == "/c.hcl" {
				return []byte(withVersion("1.37.3", `runtime "docker" { `+tc.setting+` }`)), nil
			}
			return FormatLock(lock), nil
		}})
		if inv == nil {
			t.Fatal(render(t, nil, diags))
		}
		if got := inv.Hosts[0].Runtime.CRIDockerdVersion; got != tc.want || inv.Runtime.CRIDockerdVersion != tc.want {
			t.Errorf("%+v: the host gets %s, and the cluster %s", tc, got, inv.Runtime.CRIDockerdVersion)
		}
	}
}
