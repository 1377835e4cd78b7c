package component

import (
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
)

// oomScores maps systemd units to their oom_score_adj, which protects the daemons from the OOM
// killer. A drop-in sets the score. Adding the drop-in does not restart the daemon, because a
// restart can interrupt traffic or stop containers.
//
// etcd and containerd are not listed, because their unit files set the score. The kubelet and
// kube-proxy set -999 themselves. systemd ignores the setting on a machine that may not lower the
// score.
var oomScores = map[string]int{
	layout.BirdUnit:       -999,
	layout.CRIDockerdUnit: -999,
	layout.DockerUnit:     -500, // the value in Docker's own unit; Docker sets each container's score itself
	layout.EtcdProxyUnit:  -999,
	layout.FlannelUnit:    -999,
	layout.HaproxyUnit:    -999,
	layout.KeepalivedUnit: -999,
	layout.LocalUnit:      -999,
	layout.NginxUnit:      -999,
	layout.SwitchDaemon:   -999,
}

// oomDropIn adds the drop-in that sets a unit's OOM score. It adds nothing if oomScores does not
// list the unit.
func (c *Compiler) oomDropIn(host, unit string) []model.StepID {
	score, protected := oomScores[unit]
	if !protected {
		return nil
	}
	return model.IDOf(host, c.dropIn(host, unit, layout.OOMDropIn, "oom.conf", map[string]any{"Score": score}))
}
