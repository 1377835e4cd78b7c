package plan

import (
	"fmt"
	"path"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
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

// leftovers returns the checks for leftovers of other installers, networks and clusters.
func leftovers() []hostCondition {
	return []hostCondition{
		{
			name:   "installers",
			state:  "another installer's cluster is there: k3s, RKE2, k0s or MicroK8s",
			remedy: "use another machine, or back up that cluster and uninstall it with the command that the plan names; its workloads and data are lost",
			on:     onContainers,
			ask:    beforeInstall + existing,
			args: func(*index, inventory.Host) []string {
				var files []string
				for _, i := range installers {
					files = append(files, i.file)
				}
				return files
			},
			judge: func(_ *index, host inventory.Host, lines []string, _ fact.Host) []Problem {
				var found []Problem
				for _, i := range installers {
					for _, line := range lines {
						if line == i.file {
							found = append(found, Problem{host.Name, i.name + " is installed, whose programs would fight with the cluster's", "use another machine, or back up that cluster first. Uninstalling it deletes its workloads, volumes and database on this host:\n" + i.remove})
						}
					}
				}
				return found
			},
		},
		{
			name:   "static-pods",
			state:  "a file in " + ManifestDirectory + " would start a second API server, controller manager, scheduler or etcd: kubeadm's, or a copy (kubelets read files of any name)",
			remedy: "move it out of that directory",
			on:     onMasters,
			ask: `cd ` + ManifestDirectory + ` || exit
grep -s -l -E '^  name: *["'\'']?(etcd|kube-apiserver|kube-controller-manager|kube-scheduler)["'\'']?[[:blank:]]*$' -- *`,
			judge: func(_ *index, host inventory.Host, lines []string, _ fact.Host) []Problem {
				var found []Problem
				for _, name := range lines {
					switch name {
					case "kube-apiserver.yaml", "kube-controller-manager.yaml", "kube-scheduler.yaml":
						continue // kinstall's own manifests, or files that they overwrite
					}
					file := ManifestDirectory + "/" + name
					found = append(found, Problem{
						host.Name, fmt.Sprintf("the kubelet would start the pod in %s, which is another one of the control plane's", file),
						"move it out of that directory:\nmv " + shellWord(file) + " /root/",
					})
				}
				return found
			},
		},
		{
			name:   "cni",
			state:  "another network's configuration in " + path.Dir(cniConfig) + " comes before kinstall's by its name: the runtime takes the first one, and pods wait for its plugin for ever",
			remedy: "give it a name that the runtime does not read",
			on:     onBridgedCNI,
			ask:    `cd ` + path.Dir(cniConfig) + ` && for f in *.conf *.conflist *.json; do [ -e "$f" ] && echo "$f"; done`,
			judge: func(_ *index, host inventory.Host, lines []string, _ fact.Host) []Problem {
				var found []Problem
				for _, name := range lines {
					if file := path.Dir(cniConfig) + "/" + name; file < cniConfig {
						found = append(found, Problem{
							host.Name, fmt.Sprintf("pods would get the network of %s, whose name comes before that of kinstall's own file", file),
							"if that network is no more, have the runtime forget it:\nmv " + shellWord(file) + " " + shellWord(file+".old"),
						})
					}
				}
				return found
			},
		},
		{
			name:   "policies",
			state:  "an earlier kubelet's checkpoint names another CPU or memory policy, with which the new one refuses to start",
			remedy: "set the same policy in `kubelet.settings`, or remove the checkpoint; only the CPU and memory assignments of the old pods are lost",
			on:     onNodes,
			ask:    beforeInstall + `grep -s -o -H '"policyName":"[^"]*"' /var/lib/kubelet/cpu_manager_state /var/lib/kubelet/memory_manager_state`,
			judge:  judgePolicies,
		},
		{
			name:   "cilium",
			state:  "Cilium's programs are in the kernel, and answer for services in the place of kube-proxy",
			remedy: "check that no cluster uses them, then remove them and reboot; pods that still use Cilium lose their network",
			on:     onBridged,
			ask:    beforeInstall + existing,
			args:   func(*index, inventory.Host) []string { return []string{"/sys/class/net/cilium_host"} },
			judge: func(_ *index, host inventory.Host, _ []string, _ fact.Host) []Problem {
				return []Problem{{host.Name, "Cilium's programs are still in the kernel, and would answer for services", "first check that no cluster still uses this host. These commands reboot it, and pods that use Cilium lose their network:\nrm -rf /sys/fs/bpf/cilium /sys/fs/bpf/tc/globals/cilium_*; ip link delete cilium_host; reboot"}}
			},
		},
		{
			name:   "docker",
			state:  "Docker runs here with containers of its own, and shares containerd with the cluster",
			remedy: "they go on running; the plan tells how many there are",
			on:     onContainerd,
			ask:    beforeInstall + `[ -S /run/docker.sock ] && has docker && timeout 10 docker ps -q | grep -c .`,
			judge: func(_ *index, host inventory.Host, lines []string, _ fact.Host) []Problem {
				return []Problem{{host.Name, fmt.Sprintf("Docker runs %s here: they go on running, and Docker will use the containerd that kinstall installs", containers(lines[0])), ""}}
			},
			risk: true,
		},
	}
}

// existing prints each argument that is an existing path.
const existing = `for f; do [ -e "$f" ] && echo "$f"; done`

func containers(count string) string {
	if count == "1" {
		return "1 container"
	}
	return count + " containers"
}

// judgePolicies compares lines of the form FILE:"policyName":"NAME" with the planned kubelet
// settings.
func judgePolicies(_ *index, host inventory.Host, lines []string, _ fact.Host) []Problem {
	var found []Problem
	for _, line := range lines {
		file, rest, _ := strings.Cut(line, ":")
		_, was, _ := strings.Cut(rest, ":")
		setting, wanted := "cpuManagerPolicy", "none"
		if path.Base(file) == "memory_manager_state" {
			setting, wanted = "memoryManagerPolicy", "None"
		}
		if set, ok := host.Kubelet.Settings[setting].(string); ok {
			wanted = set
		}
		if was = strings.Trim(was, `"`); was != wanted {
			found = append(found, Problem{
				host.Name, fmt.Sprintf("an earlier kubelet had the %s %q, with whose checkpoint %s the new one (%q) would not start", setting, was, file, wanted),
				fmt.Sprintf("set %s = %q in kubelet.settings. Or remove the checkpoint, which loses only the CPU and memory assignments of the old pods:\nrm %s", setting, was, file),
			})
		}
	}
	return found
}
