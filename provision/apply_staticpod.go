package provision

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

// A kubelet starts a static pod's successor once the pod before it is gone. It
// looks when the new manifest appears, when the old pod still ends, and then
// again 10 to 15 s later (backOffPeriod and its jitter, in the kubelet's
// pod_workers.go); no setting changes that. The API server would be away all that
// time for a stop and a start that take 2 and 4 s.
//
// A manifest that goes and comes is looked at once more. So the script that
// replaces one waits until the old pod's cgroup, the last of it, is gone, and
// then takes the new manifest out of the directory and puts it back.
//
// If any of this fails (another layout of cgroups, a pod that takes longer than
// oldPodTimeout), the kubelet's own second look remains.

// oldPodTimeout bounds the wait for the old pod, in seconds: its grace period is
// 30 s.
const oldPodTimeout = 40

// oldPod and renewPod go before and after what replaces the manifest of a static
// pod whose program is called as the pod is. system is the root directory.
//
// The program is looked for among those of the pods of this host's own kubelet,
// which keeps their logs in directories named for them: a machine may carry
// others that have kubelets of their own.
func oldPod(p resource.StaticPod, system string) string {
	return fmt.Sprintf(`# The cgroup of the pod that runs now: the parent of its container's.
pod=
for old in $(pidof %[1]s 2>/dev/null || true); do
	if [ -n "$pod" ] || ! [ -r %[2]s/proc/"$old"/cgroup ]; then continue; fi
	while IFS=: read -r id controllers cgroup; do
		case $cgroup in *kubepods*/*) ;; *) continue ;; esac
		for logs in %[2]s/var/log/pods/*_%[1]s-*_*; do
			# cgroupfs ends the pod's own with its UID, systemd with .slice behind it.
			case ${cgroup%%/*}/ in *pod"${logs##*_}"/ | *pod"${logs##*_}".slice/) ;; *) continue ;; esac
			for at in "$controllers" "${controllers#name=}" ''; do
				if [ -z "$pod" ] && [ -d %[2]s/sys/fs/cgroup/"$at${cgroup%%/*}" ]; then pod=%[2]s/sys/fs/cgroup/$at${cgroup%%/*}; fi
			done
		done
	done < %[2]s/proc/"$old"/cgroup
done
`, shell.Quote(p.Name), system)
}

func renewPod(p resource.StaticPod) string {
	// Called as temporary (see fleet.ScriptHeader) calls its files, so that the next run
	// removes it if the host loses its power between the two renames.
	aside := shell.Quote(fleet.StagingDirectory(p.Path)) + `/.kinstall."${kinstall_token#"${kinstall_token%????????}"}".` + resource.SHA256([]byte(p.Path))[:8]
	return fmt.Sprintf(`if [ -n "$pod" ]; then
	place
	waited=0
	while [ -d "$pod" ] && [ "$waited" -lt %[1]d ]; do sleep 0.1; waited=$((waited+1)); done
	if [ ! -d "$pod" ]; then
		aside=%[3]s
		trap '' HUP INT TERM # the manifest is not to stay away
		mv -fT -- %[2]s "$aside"
		mv -fT -- "$aside" %[2]s
	fi
fi
`, oldPodTimeout*10, shell.Quote(p.Path), aside)
}

// killOldPod ends the processes of the pod that oldPod has found. An API server without etcd
// does not exit on SIGTERM, and would keep its port.
const killOldPod = `if [ -n "$pod" ]; then kill -KILL $(cat "$pod"/*/cgroup.procs) 2>/dev/null || true; fi
`

// restartPod ends a process of a static pod whose manifest stays as it is: the kubelet starts
// another. If it has ended by itself since it was looked at, there is another already.
func restartPod(p resource.StaticPod, pid string) string {
	return fmt.Sprintf(`case " $(pidof %[1]s || true) " in
*' %[2]s '*)
	kill %[2]s
	waited=0
	while kill -0 %[2]s 2>/dev/null && [ "$waited" -lt %[3]d ]; do sleep 0.1; waited=$((waited+1)); done
	if kill -0 %[2]s 2>/dev/null; then kill -KILL %[2]s; fi
	;;
esac
`, shell.Quote(p.Name), pid, oldPodTimeout*10)
}

func applyStaticPod(ctx context.Context, t *task, p resource.StaticPod) (fact.Record, error) {
	if t.item.Change.Action == resource.Restart {
		return fact.Record{}, t.machine.Script(ctx, t.label(), restartPod(p, t.item.Change.Evidence))
	}
	digests, err := t.inputDigests(p.Inputs)
	if err != nil {
		return fact.Record{}, err
	}
	content := []byte(p.RenderWith(digests))
	write := fleet.FileWrite{Label: t.label(), Path: p.Path, Content: content, Own: p.Own(), Before: t.item.Change.Evidence, First: oldPod(p, ""), Renew: renewPod(p)}
	if p.WithKubelet {
		write.First, write.Renew, write.Then = "systemctl stop "+plan.KubeletUnit+"\n"+write.First, "", killOldPod+"systemctl start "+plan.KubeletUnit+"\n"
	}
	return p.Own().Record(map[string]string{p.Path: resource.SHA256(content)}), t.machine.WriteFile(ctx, write)
}
