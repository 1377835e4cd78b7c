package pipeline

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// The workstation remembers when it last changed each machine, to recognize one that goes back in
// time. The files are a cache: without them, kinstall only has less evidence, so errors are ignored.

func appliedPath(host string, o plan.Observation, suffix string) string {
	cache, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(cache, "kinstall", "applied", resource.SHA256([]byte(host + " " + o.HostKey + " " + o.Facts.Host.MachineID))[:32]+suffix)
}

// revertedSuffix names the file with plan.Observation.RevertedClusterID, which earlier versions wrote.
const revertedSuffix = ".reverted"

func recallApplies(observed plan.Observed) {
	for _, observations := range []map[string]plan.Observation{observed.Hosts, observed.Elsewhere} {
		for host, o := range observations {
			if text, err := os.ReadFile(appliedPath(host, o, "")); err == nil {
				o.Applied, _ = time.Parse(time.RFC3339, string(text))
			}
			if text, err := os.ReadFile(appliedPath(host, o, revertedSuffix)); err == nil {
				o.RevertedClusterID, _ = strconv.ParseUint(string(text), 16, 64)
			}
			observations[host] = o
		}
	}
}

func rememberApply(observed plan.Observed, times map[string]time.Time) {
	for host, at := range times {
		remember(appliedPath(host, observed.Hosts[host], ""), at.Format(time.RFC3339))
		_ = os.Remove(appliedPath(host, observed.Hosts[host], revertedSuffix))
	}
}

func remember(path, text string) {
	if os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		_ = os.WriteFile(path, []byte(text), 0o600)
	}
}
