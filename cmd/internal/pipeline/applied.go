package pipeline

import (
	"os"
	"path/filepath"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// The workstation remembers when it last changed each machine, to recognize one that goes back in
// time. The files are a cache: without them, kinstall only has less evidence, so errors are ignored.

func appliedPath(host string, o plan.Observation) string {
	cache, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(cache, "kinstall", "applied", resource.SHA256([]byte(host + " " + o.HostKey + " " + o.Facts.Host.MachineID))[:32])
}

func recallApplies(observed plan.Observed) {
	for _, observations := range []map[string]plan.Observation{observed.Hosts, observed.Elsewhere} {
		for host, o := range observations {
			if text, err := os.ReadFile(appliedPath(host, o)); err == nil && o.Applied.UnmarshalText(text) == nil {
				observations[host] = o
			}
		}
	}
}

func rememberApply(d *plan.Delta) {
	for host, at := range d.Applied() {
		if path := appliedPath(host, d.Observed.Hosts[host]); os.MkdirAll(filepath.Dir(path), 0o700) == nil {
			_ = os.WriteFile(path, []byte(at.Format(time.RFC3339)), 0o600)
		}
	}
}
