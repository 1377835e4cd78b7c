package daemons

import (
	"context"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// StaticPod writes a manifest, or restarts its pod.
func (ap *Appliers) StaticPod(ctx context.Context, t *step.Task, p resource.StaticPod) (fact.Record, error) {
	if t.Change.Action == resource.Restart {
		return fact.Record{}, t.Machine.Script(ctx, t.Label, service.RestartPodScript(p, t.Change.Evidence))
	}
	lock := ap.manifestLock(t.Step.Host)
	lock.RLock()
	defer lock.RUnlock()
	digests, err := ap.InputDigests(t, p.Inputs)
	if err != nil {
		return fact.Record{}, err
	}
	content := []byte(p.On(t.Facts).RenderWith(digests))
	write := fleet.FileWrite{Label: t.Label, Path: p.Path, Content: content, Own: p.Own(), Before: t.Change.Evidence, First: service.FindOldPodScript(p, ""), Renew: ap.Displace(t) + service.ReplacePodScript(p)}
	if p.WithKubelet {
		write.First, write.Renew, write.Then = "systemctl stop "+plan.KubeletUnit+"\n"+write.First, "", service.KillOldPod+"systemctl start "+plan.KubeletUnit+"\n"
	}
	return p.Own().Record(map[string]string{p.Path: resource.SHA256(content)}), t.Machine.WriteFile(ctx, write)
}

// RemoveStaticPod deletes a manifest, and waits for its pod to end. An API server needs its etcd
// proxy until then.
func (ap *Appliers) RemoveStaticPod(ctx context.Context, t *step.Task, o resource.Orphan) error {
	return t.Machine.Script(ctx, t.Label, service.RemovePodScript(o))
}
