package inventory

import (
	"os"
	"strings"
	"testing"
)

func TestCRIDockerdWithLockedGate(t *testing.T) {
	for _, tt := range []struct {
		version, runtime string
		warns            bool
	}{
		{"1.37.3", RuntimeDocker, false},
		{"1.38.0-rc.0", RuntimeDocker, true},
		{"1.38.0", RuntimeDocker, true},
		{"1.38.0", RuntimeContainerd, false},
	} {
		text := `cluster "c" { version = "` + tt.version + `" }
runtime "` + tt.runtime + `" {}
host "a" {
  address = "10.1.0.1"
  roles   = ["etcd", "master"]
}`
		_, _, diags := Load("/x.hcl", Options{HomeDir: "/home/user", ReadFile: func(name string) ([]byte, error) {
			if name == "/x.hcl" {
				return []byte(text), nil
			}
			return nil, os.ErrNotExist
		}})
		warns := false
		for _, diag := range diags {
			warns = warns || strings.Contains(diag.Detail, "can't turn off the feature gate ExtendWebSocketsToKubelet")
		}
		if diags.HasErrors() || warns != tt.warns {
			t.Errorf("%+v: %v", tt, diags)
		}
	}
}
