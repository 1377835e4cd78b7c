package preflight

import (
	"fmt"
	"path"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// installers lists other Kubernetes installers, each with a file that identifies it and its
// uninstall command.
var installers = []struct{ file, name, remove string }{
	{"/usr/local/bin/k3s-uninstall.sh", "k3s", "/usr/local/bin/k3s-uninstall.sh"},
	{"/usr/local/bin/k3s-agent-uninstall.sh", "k3s", "/usr/local/bin/k3s-agent-uninstall.sh"},
	{"/usr/local/bin/rke2-uninstall.sh", "RKE2", "/usr/local/bin/rke2-uninstall.sh"},
	{"/usr/bin/rke2-uninstall.sh", "RKE2", "/usr/bin/rke2-uninstall.sh"},
	{"/etc/systemd/system/k0scontroller.service", "k0s", "k0s stop; k0s reset"},
	{"/etc/systemd/system/k0sworker.service", "k0s", "k0s stop; k0s reset"},
	{"/var/snap/microk8s", "MicroK8s", "snap remove --purge microk8s"},
}

// The function leftovers returns the checks for the remains of other installers, networks and
// clusters.
func leftovers() []HostCondition {
	return []HostCondition{
		{
			Name:   "installers",
			State:  "another Kubernetes distribution is installed: k3s, RKE2, k0s or MicroK8s",
			Remedy: "use another machine, or back up that cluster and uninstall it with the command that the plan prints; its workloads and data are lost",
			on:     component.OnContainers,
			Script: beforeInstall + existing,
			args: func(*model.Index, inventory.Host) []string {
				var files []string
				for _, i := range installers {
					files = append(files, i.file)
				}
				return files
			},
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				var found []model.Problem
				for _, i := range installers {
					for _, line := range lines {
						if line == i.file {
							found = append(found, model.Problem{Code: "other-kubernetes", Host: host.Name, Summary: i.name + " is installed, and its components would conflict with the cluster's", Hint: "use another machine, or back up that cluster first. Uninstalling it deletes its workloads, volumes and database on this host:\n" + i.remove})
						}
					}
				}
				return found
			},
		},
		{
			Name:   "static-pods",
			State:  "a file in " + layout.ManifestDirectory + " would start a second API server, controller manager, scheduler or etcd: a kubeadm manifest, or a backup copy (the kubelet reads files of any name)",
			Remedy: "move it out of that directory",
			on:     component.OnControlPlane,
			Script: `cd ` + layout.ManifestDirectory + ` || exit
grep -s -l -E ` + controlPlanePod + ` -- *`,
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				var found []model.Problem
				for _, file := range foreignManifests(lines) {
					found = append(found, model.Problem{
						Code: "duplicate-static-pod", Host: host.Name, Summary: fmt.Sprintf("the kubelet would start a duplicate control-plane pod from %s", file),
						Hint: "move it out of that directory:\nmv " + model.ShellWord(file) + " /root/",
					})
				}
				return found
			},
		},
		{
			Name:   "other-static-pods",
			State:  "a control-plane node has another manifest in " + layout.ManifestDirectory + ", such as kube-vip's, and the kubelet runs that pod",
			Remedy: "the plan names each file in a warning; move it out of that directory unless you need the pod",
			on:     component.OnControlPlane,
			// The shell pattern * skips file names that begin with a dot, as the kubelet does.
			Script: `cd ` + layout.ManifestDirectory + ` || exit
for f in *; do [ -f "$f" ] && ! grep -q -E ` + controlPlanePod + ` "./$f" && printf '%s\n' "$f"; done`,
			evaluate: func(p *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				var found []model.Problem
				for _, file := range foreignManifests(lines) {
					if p.Has(host.Name, resource.File{Path: file}.ID()) { // a step block writes it
						continue
					}
					found = append(found, model.Problem{
						Code: "foreign-static-pod", Host: host.Name, Summary: fmt.Sprintf("the kubelet will run the static pod in %s, which kinstall does not manage", file),
						Hint: "unless you need that pod, move the file out of that directory:\nmv " + model.ShellWord(file) + " /root/",
					})
				}
				return found
			},
			risk: true,
		},
		{
			Name:   "cni",
			State:  "another network's CNI configuration in " + path.Dir(layout.CNIConfig) + " sorts before kinstall's: the runtime uses the first file, so pods would wait for that plugin forever",
			Remedy: "rename the file so that the runtime ignores it",
			on:     component.OnBridgedCNI,
			Script: `cd ` + path.Dir(layout.CNIConfig) + ` && for f in *.conf *.conflist *.json; do [ -e "$f" ] && echo "$f"; done`,
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				var found []model.Problem
				for _, name := range lines {
					if file := path.Dir(layout.CNIConfig) + "/" + name; file < layout.CNIConfig {
						found = append(found, model.Problem{
							Code: "foreign-cni-config", Host: host.Name, Summary: fmt.Sprintf("pods would use the CNI configuration %s, whose name sorts before kinstall's file", file),
							Hint: "if that network is no longer used, rename the file so that the runtime ignores it:\nmv " + model.ShellWord(file) + " " + model.ShellWord(file+".old"),
						})
					}
				}
				return found
			},
		},
		{
			Name:     "policies",
			State:    "an earlier kubelet's checkpoint has a different CPU or memory manager policy, so the new kubelet would refuse to start",
			Remedy:   "set the same policy in `kubelet.settings`, or remove the checkpoint; only the CPU and memory assignments of the old pods are lost",
			on:       component.OnNodes,
			Script:   beforeInstall + `grep -s -o -H '"policyName":"[^"]*"' /var/lib/kubelet/cpu_manager_state /var/lib/kubelet/memory_manager_state`,
			evaluate: judgePolicies,
		},
		networkLeftovers(),
		{
			Name:   "docker",
			State:  "Docker runs its own containers on the host, and will share containerd with the cluster",
			Remedy: "the containers keep running; the plan reports how many there are",
			on:     component.OnContainerd,
			Script: beforeInstall + `[ -S /run/docker.sock ] && has docker || exit
running=$(timeout 10 docker ps -q) || { echo "` + unknown + `for running containers (Docker does not answer)"; exit; }
echo "$running" | grep -c .`,
			evaluate: func(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
				return []model.Problem{{Code: "docker-shares-containerd", Host: host.Name, Summary: fmt.Sprintf("Docker runs %s here: containers keep running, and Docker will use the containerd that kinstall installs", containers(lines[0])), Hint: ""}}
			},
			risk: true,
		},
	}
}

// controlPlanePod is a quoted pattern for grep -E. It matches the name in a control-plane pod's
// manifest.
const controlPlanePod = `'^  name: *["'\'']?(etcd|kube-apiserver|kube-controller-manager|kube-scheduler)["'\'']?[[:blank:]]*$'`

// foreignManifests returns the paths of the named manifests, except those that kinstall writes.
func foreignManifests(names []string) []string {
	var files []string
	for _, name := range names {
		switch file := layout.ManifestDirectory + "/" + name; file {
		case layout.ManifestPath(layout.APIServerPod), layout.ManifestPath(layout.ControllerPod), layout.ManifestPath(layout.SchedulerPod):
		default:
			files = append(files, file)
		}
	}
	return files
}

// The constant existing is a script fragment. It takes paths as arguments, and prints those that
// exist.
const existing = `for f; do [ -e "$f" ] && echo "$f"; done`

func containers(count string) string {
	if count == "1" {
		return "1 container"
	}
	return count + " containers"
}

// judgePolicies reports CPU and memory manager policies in an earlier kubelet's checkpoints that
// differ from the planned kubelet settings. Each line of the script's output has the form
// FILE:"policyName":"NAME".
func judgePolicies(_ *model.Index, host inventory.Host, lines []string, _ fact.Host) []model.Problem {
	var found []model.Problem
	for _, line := range lines {
		file, rest, _ := strings.Cut(line, ":")
		_, was, _ := strings.Cut(rest, ":")
		setting, flag, wanted := "cpuManagerPolicy", "cpu-manager-policy", "none"
		if path.Base(file) == "memory_manager_state" {
			setting, flag, wanted = "memoryManagerPolicy", "memory-manager-policy", "None"
		}
		if set, ok := host.Kubelet.Settings[setting].(string); ok {
			wanted = set
		}
		if set, ok := host.Kubelet.Args[flag]; ok {
			wanted = set
		}
		if was = strings.Trim(was, `"`); was != wanted {
			found = append(found, model.Problem{
				Code: "kubelet-checkpoint", Host: host.Name, Summary: fmt.Sprintf("an earlier kubelet used the %s %q; its checkpoint %s would keep the new kubelet (%q) from starting", setting, was, file, wanted),
				Hint: fmt.Sprintf("set %s = %q in kubelet.settings. Or remove the checkpoint, which loses only the CPU and memory assignments of the old pods:\nrm %s", setting, was, file),
			})
		}
	}
	return found
}
