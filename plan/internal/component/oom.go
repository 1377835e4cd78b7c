package component

import (
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
)

// oomScores holds the oom_score_adj of the daemons that get it from a drop-in. The drop-in restarts
// nothing, because a restart of these daemons can interrupt traffic or stop containers. etcd and
// containerd have the setting in their units. The kubelet and kube-proxy set -999 themselves.
//
// systemd ignores the setting on a machine that may not lower the score.
var oomScores = map[string]int{
	layout.BirdUnit:       -999,
	layout.CRIDockerdUnit: -999,
	layout.DockerUnit:     -500, // upstream's value; Docker sets each container's score itself
	layout.FlannelUnit:    -999,
	layout.HaproxyUnit:    -999,
	layout.KeepalivedUnit: -999,
	layout.LocalUnit:      -999,
	layout.NginxUnit:      -999,
	layout.SwitchDaemon:   -999,
}

// oomDropIn adds OOMDropIn for a unit that is listed in oomScores, and nothing for other units.
func (c *Compiler) oomDropIn(host, unit string) []model.StepID {
	score, protected := oomScores[unit]
	if !protected {
		return nil
	}
	return model.IDOf(host, c.dropIn(host, unit, layout.OOMDropIn, "oom.conf", map[string]any{"Score": score}))
}
