package provision

import (
	"context"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/kubeadm"
	"github.com/kinstall/kinstall/provision/internal/service"
)

func applyStaticPod(ctx context.Context, t *task, p resource.StaticPod) (fact.Record, error) {
	if t.item.Change.Action == resource.Restart {
		return fact.Record{}, t.machine.Script(ctx, t.label(), service.RestartPodScript(p, t.item.Change.Evidence))
	}
	digests, err := t.inputDigests(p.Inputs)
	if err != nil {
		return fact.Record{}, err
	}
	content := []byte(p.On(t.facts()).RenderWith(digests))
	write := fleet.FileWrite{Label: t.label(), Path: p.Path, Content: content, Own: p.Own(), Before: t.item.Change.Evidence, First: service.FindOldPodScript(p, ""), Renew: service.ReplacePodScript(p)}
	if p.Name == kubeadm.APIServerPod && t.executor.runByKubeadm(t.item) {
		write.Renew = kubeadm.StopAPIServer + write.Renew
	}
	if p.WithKubelet {
		write.First, write.Renew, write.Then = "systemctl stop "+plan.KubeletUnit+"\n"+write.First, "", service.KillOldPod+"systemctl start "+plan.KubeletUnit+"\n"
	}
	return p.Own().Record(map[string]string{p.Path: resource.SHA256(content)}), t.machine.WriteFile(ctx, write)
}
