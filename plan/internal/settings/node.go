package settings

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/component"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// nodeSettings reports the changed kubelet, container runtime and network settings of each host. It
// compares the files on the host with the planned files. It therefore detects a change whether the
// value is set for the cluster, for a pool or in a host block.
func (c comparison) nodeSettings() []settingChange {
	var changes []settingChange
	for _, h := range c.reachedHosts() {
		facts := c.Observed.Facts(h.Name)
		if h.IsNode() && h.Kubelet != nil {
			changes = append(changes, c.kubeletChanges(h, facts)...)
			changes = append(changes, c.nodeDisruptions(h, facts)...)
		}
		if h.RunsContainers() {
			changes = append(changes, c.runtimeChanges(h.Name, facts)...)
		}
	}
	return changes
}

// kubeletSetting is a kubelet setting. A flag overrides the configuration file, and the file
// overrides the default.
type kubeletSetting struct {
	setting, flag, field, fallback string
	checkpoint                     string // the file in which the kubelet stores the value; "" for none
}

func immutableKubeletSettings() []kubeletSetting {
	return []kubeletSetting{
		{"runtime.cgroup_driver", "cgroup-driver", "cgroupDriver", inventory.CgroupFS, ""},
		{"kubelet.settings.cgroupRoot", "cgroup-root", "cgroupRoot", "/", ""},
		{"kubelet.settings.cgroupsPerQOS", "cgroups-per-qos", "cgroupsPerQOS", "true", ""},
		{"kubelet.settings.cpuManagerPolicy", "cpu-manager-policy", "cpuManagerPolicy", "none", "cpu_manager_state"},
		{"kubelet.settings.memoryManagerPolicy", "memory-manager-policy", "memoryManagerPolicy", "None", "memory_manager_state"},
		{"kubelet.args.root-dir", "root-dir", "", "/var/lib/kubelet", ""},
	}
}

// resolve returns the value that the kubelet uses, given its flag and its configuration file.
func (s kubeletSetting) resolve(flag string, config map[string]any) string {
	value := cmp.Or(flag, nestedValue(config, s.field), s.fallback)
	if on, err := strconv.ParseBool(value); err == nil {
		return strconv.FormatBool(on)
	}
	return value
}

// CheckpointsQuery names the query that runs checkpointPolicies.
const CheckpointsQuery = "kubelet-checkpoints"

// checkpointPolicies prints FILE:"policyName":"NAME" for each checkpoint of a kubelet that kinstall
// installed. A preflight check handles leftover checkpoints on other hosts.
const checkpointPolicies = `installed && cd /var/lib/kubelet && grep -s -o -H '"policyName":"[^"]*"' cpu_manager_state memory_manager_state`

var checkpointLine = regexp.MustCompile(`^(\w+):"policyName":"(.*)"$`)

// checkpointedPolicy returns the policy in a checkpoint file, "" if there is no such file.
func checkpointedPolicy(facts fact.Set, file string) string {
	lines, _ := facts.Condition(CheckpointsQuery)
	for _, line := range lines {
		if match := checkpointLine.FindStringSubmatch(line); match != nil && match[1] == file {
			return match[2]
		}
	}
	return ""
}

// kubeletChanges reports the changes of immutable kubelet settings on a node. Such a change is
// allowed only after the user has stopped the kubelet and removed the setting's checkpoint file, if
// there is one.
func (c comparison) kubeletChanges(h *inventory.Host, facts fact.Set) []settingChange {
	const unitFile = layout.UnitDirectory + "/" + layout.KubeletUnit
	unit, unitDiffers := c.currentFile(h.Name, unitFile)
	text, configDiffers := c.currentFile(h.Name, layout.KubeletConfig)
	// Decode the configuration file only if it differs from the plan, so that a plan without
	// changes decodes no YAML. If the file matches, the inventory's settings are enough for the
	// comparison with the checkpoint files.
	wantedConfig, currentConfig := h.Kubelet.Settings, h.Kubelet.Settings
	if configDiffers {
		wantedConfig, currentConfig = decodeYAML(c.plannedFile(h.Name, layout.KubeletConfig)), decodeYAML(text)
	}
	var changes []settingChange
	for _, s := range immutableKubeletSettings() {
		flag := h.Kubelet.Args[s.flag]
		change := settingChange{setting: s.setting, host: h.Name, wanted: s.resolve(flag, wantedConfig)}
		if unitDiffers {
			flag = commandFlag(unit, s.flag)
		}
		change.current = s.resolve(flag, currentConfig)
		switch stored := checkpointedPolicy(facts, s.checkpoint); {
		case stored != "" && stored != change.wanted:
			change.current = stored
		case stored != "", change.current == change.wanted, currentConfig == nil && configDiffers, !c.inService(facts, layout.KubeletUnit):
			continue
		case slices.Contains(model.PredecessorOf(facts).Overridden, s.field):
			continue
		default:
			change.prepared = !runsSteadily(facts, layout.KubeletUnit) || s.field != "" && c.unchangedInInventory(h.Name, facts, layout.KubeletConfig, unitFile)
		}
		changes = append(changes, change)
	}
	return changes
}

// runtimeChanges reports the changes of the container runtime's storage settings on a host. Such a
// change is allowed only if the runtime is stopped, or if it undoes a manual edit.
func (c comparison) runtimeChanges(host string, facts fact.Set) []settingChange {
	runtime := component.RuntimeOf(c.inventory)
	file, decode := runtime.Config, decodeYAML
	if path.Ext(file) == ".toml" {
		decode = decodeTOML
	}
	text, differs := c.currentFile(host, file)
	if !differs || !c.inService(facts, runtime.Unit) {
		return nil
	}
	current, wanted := decode(text), decode(c.plannedFile(host, file))
	var changes []settingChange
	for _, setting := range runtime.Storage {
		value := func(config map[string]any) (found string) {
			for _, key := range setting.Keys {
				found = cmp.Or(found, nestedValue(config, key...))
			}
			return cmp.Or(found, setting.Default)
		}
		key := setting.Keys[0]
		if current != nil && value(current) != value(wanted) {
			changes = append(changes, settingChange{
				setting: "runtime.settings." + key[len(key)-1], host: host, current: value(current), wanted: value(wanted),
				prepared: !runsSteadily(facts, runtime.Unit) || c.unchangedInInventory(host, facts, file),
			})
		}
	}
	return changes
}

// decodeTOML returns nil for an invalid document.
func decodeTOML(content string) map[string]any {
	var config map[string]any
	if toml.Unmarshal([]byte(content), &config) != nil {
		return nil
	}
	return config
}

// runsSteadily is false for a unit that is stopped or crashing.
func runsSteadily(facts fact.Set, name string) bool {
	unit, _ := facts.Unit(name)
	return unit.Running() && unit.Trouble() == ""
}

// unchangedInInventory reports whether the planned content of these files equals what the last
// apply wrote. Any difference on the host is then a manual edit.
func (c comparison) unchangedInInventory(host string, facts fact.Set, paths ...string) bool {
	return !slices.ContainsFunc(paths, func(path string) bool {
		record, _ := facts.Host.State.Record(string(resource.File{Path: path}.ID()))
		return record.Files[path] != resource.SHA256([]byte(c.plannedFile(host, path)))
	})
}

// nodeDisruptions finds disruptive changes of a node's endpoint, networking and taints.
func (c comparison) nodeDisruptions(h *inventory.Host, facts fact.Set) []settingChange {
	if !c.inUse || !c.inService(facts, layout.KubeletUnit) {
		return nil
	}
	var changes []settingChange
	add := func(setting, host, current, wanted string) {
		if current != wanted {
			changes = append(changes, settingChange{setting: setting, host: host, current: current, wanted: wanted})
		}
	}
	// Control-plane nodes, and nodes with a load balancer of their own, don't use the endpoint.
	kubeconfig, _ := c.currentFile(h.Name, layout.KubeletKubeconfig)
	if match := kubeconfigServer.FindStringSubmatch(kubeconfig); match != nil && !h.Has(inventory.RoleMaster) && !strings.HasPrefix(match[1], inventory.LocalAddress+":") {
		if _, wasMaster := facts.Host.State.Record(string(layout.PodID(layout.APIServerPod))); !wasMaster {
			add("cluster.endpoint", model.Cluster, match[1], c.inventory.Cluster.Endpoint.String())
		}
	}
	if kind := c.inventory.Network.Kind; model.HasOwnCNI(facts) != c.inventory.Network.Bridged() {
		text := "network.kind changes from \"external\" to " + strconv.Quote(kind)
		if kind == inventory.NetworkExternal {
			text = "network.kind changes to \"external\""
		}
		changes = append(changes, settingChange{setting: "network.kind", host: h.Name, text: text})
	}
	_, proxied := facts.Host.State.Record(string(layout.UnitID(layout.KubeProxyUnit)))
	if config, differs := c.currentFile(h.Name, layout.KubeProxyConfig); differs {
		add("kube_proxy.mode", h.Name, cmp.Or(nestedValue(decodeYAML(config), "mode"), c.inventory.KubeProxy.Mode), c.inventory.KubeProxy.Mode)
	} else if proxied && c.inventory.KubeProxy.Mode == component.ProxyNone {
		changes = append(changes, settingChange{setting: "kube_proxy.mode", host: h.Name, text: "kube_proxy.mode changes to \"none\""})
	}
	node, _ := c.Observed.Cluster.Node(h.Name)
	for _, t := range h.Taints {
		if node.Exists && t.Effect == "NoExecute" && !slices.Contains(node.Taints, fact.Taint{Key: t.Key, Value: t.Value, Effect: t.Effect}) {
			changes = append(changes, settingChange{setting: "host.taints", host: h.Name, text: "host.taints adds " + strconv.Quote(t.Key)})
		}
	}
	return changes
}

var kubeconfigServer = regexp.MustCompile(`server: "?https://([^"\s]+)`)
