package service

import (
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

// The scripts in this file shorten the downtime when a static pod is replaced.
//
// A kubelet starts the new pod only after the old pod is gone. It checks this when the new manifest
// appears, but the old pod is still terminating then. The next check comes 10 to 15 s later
// (backOffPeriod plus jitter in the kubelet's pod_workers.go; not configurable). The API server
// would be down all that time, although it stops in 2 s and starts in 4 s.
//
// Removing a manifest and adding it again makes the kubelet check at once. The script therefore
// waits until the old pod's cgroup is gone, which is the last part of a pod to be removed. It then
// moves the new manifest out of the directory and back.
//
// This can fail if the cgroup layout is unknown or the old pod outlasts oldPodTimeout. The
// kubelet's own next check then still starts the new pod.

// oldPodTimeout limits the wait for the old pod, in seconds. The pod's grace period is 30 s.
const oldPodTimeout = 40

// FindOldPodScript returns a script that finds the cgroup of a running static pod. Run this script
// before the manifest is replaced, and ReplacePodScript afterwards. The pod's process must have the
// same name as the pod. The string argument is a prefix for the paths /proc, /sys and /var; it is
// "" on a real host.
//
// The script considers only pods that have a directory in this host's /var/log/pods. Other hosts
// may run as containers on the same machine, and the processes of their pods are visible too.
func FindOldPodScript(p resource.StaticPod, system string) string {
	return shell.Set("pod_name", p.Name, "system", system) + findOldPodScript
}

// ReplacePodScript returns a script that waits for the old pod to end, and then makes the kubelet
// start the new pod at once.
func ReplacePodScript(p resource.StaticPod) string {
	// The manifest is briefly moved to a temporary name. Build that name as the shell function
	// "temporary" does (see fleet.ScriptHeader), so that the next run cleans up the file if the
	// host loses power between the two renames.
	aside := shell.Quote(fleet.StagingDirectory(p.Path)) + `/.kinstall."${kinstall_token#"${kinstall_token%????????}"}".` + resource.SHA256([]byte(p.Path))[:8]
	return fmt.Sprintf(`if [ -n "$pod" ]; then
	place
	waited=0
	while [ -d "$pod" ] && [ "$waited" -lt %[1]d ]; do sleep 0.1; waited=$((waited+1)); done
	if [ ! -d "$pod" ]; then
		aside=%[3]s
		trap '' HUP INT TERM # the manifest must always be moved back
		mv -fT -- %[2]s "$aside"
		mv -fT -- "$aside" %[2]s
	fi
fi
`, oldPodTimeout*10, shell.Quote(p.Path), aside)
}

// RemovePodScript returns a script that deletes a manifest, and waits until the kubelet has stopped
// the pod.
func RemovePodScript(manifest resource.Orphan) string {
	pod := resource.StaticPod{Name: strings.TrimSuffix(path.Base(manifest.Was.Name()), ".yaml")}
	return FindOldPodScript(pod, "") + fmt.Sprintf(`rm -f -- %s
waited=0
while [ -d "$pod" ] && [ "$waited" -lt %d ] && systemctl is-active --quiet %s; do sleep 1; waited=$((waited+1)); done
`, shell.Join(manifest.Paths()...), oldPodTimeout, plan.KubeletUnit)
}

// KillOldPod is a script that sends SIGKILL to the processes of the pod that FindOldPodScript
// found. SIGTERM is not enough: an API server that can't reach etcd does not exit on SIGTERM, and
// would keep its port in use.
const KillOldPod = `if [ -n "$pod" ]; then kill -KILL $(cat "$pod"/*/cgroup.procs) 2>/dev/null || true; fi
`

// StopControlPlaneScript returns a script that runs before a step restarts its unit. It is empty
// unless the step changes the minor version of a control-plane node's kubelet. It then stops the
// kubelet and the control-plane pods. See FindOldPodScript for the string argument.
//
// A kubelet of another minor version gives the static pods new UIDs. It would start the new pods
// while the old ones still hold their ports, so the new ones would crash and back off. It would
// also kill the old pods without their grace period.
func StopControlPlaneScript(step *plan.Step, system string) string {
	if step.Rollout == nil || !slices.ContainsFunc(step.Rollout.After, func(c resource.Check) bool { return c.Kind == resource.CheckTakenUp }) {
		return ""
	}
	script := "trap '' HUP INT TERM # the kubelet must always be started again\nsystemctl stop " + plan.KubeletUnit + "\npods=\n"
	for _, name := range []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler"} {
		script += FindOldPodScript(resource.StaticPod{Name: name}, system) + "pods=\"$pods $pod\"\n"
	}
	return script + fmt.Sprintf(`processes() { for pod in $pods; do cat "$pod"/*/cgroup.procs 2>/dev/null || true; done; }
kill $(processes) 2>/dev/null || true
waited=0
while [ -n "$(processes)" ] && [ "$waited" -lt %d ]; do sleep 0.1; waited=$((waited+1)); done
kill -KILL $(processes) 2>/dev/null || true
`, oldPodTimeout*10)
}

// RestartPodScript returns a script that stops a static pod's process without changing the
// manifest. The kubelet then starts a new process. The script does nothing if the process with the
// given PID has already exited since the plan.
func RestartPodScript(p resource.StaticPod, pid string) string {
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

//go:embed find_old_pod.sh
var findOldPodScript string
