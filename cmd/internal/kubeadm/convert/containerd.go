package convert

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/kinstall/kinstall/plan/inventory"
)

const (
	criPlugin     = "plugins" + separator + "io.containerd.grpc.v1.cri"
	imagesPlugin  = "plugins" + separator + "io.containerd.cri.v1.images"
	runtimePlugin = "plugins" + separator + "io.containerd.cri.v1.runtime"
)

func parseTOML(content []byte) (leaves, bool) {
	var document map[string]any
	err := toml.Unmarshal(content, &document)
	return flatten(document), err == nil
}

// containerd converts the settings that differ from the defaults of the running containerd. Many
// hosts have the complete output of `containerd config default` in their file.
func (c *converter) containerd(n *node, r *nodeRuntime) {
	flags := c.serviceFlags(n, "containerd", "config", "c")
	defaults, _ := parseTOML([]byte(n.Output[ContainerdDefaults]))
	file := cmp.Or(flags["config"], flags["c"], "/etc/containerd/config.toml")
	config := c.containerdFiles(n, file)
	defaults = toVersion3(defaults)

	sandbox := at(imagesPlugin, "pinned_images", "sandbox")
	r.sandbox = cmp.Or(config.take(sandbox), defaults.text(sandbox))
	driver := "systemd"
	if config.take(at(runtimePlugin, "containerd", "runtimes", "runc", "options", "SystemdCgroup")) != "true" {
		driver = "cgroupfs"
		r.own.set("cgroup_driver", driver)
	}
	// The kubelet uses the driver of containerd 2, but can't ask containerd 1.7 for its driver.
	own := cmp.Or(n.flags["cgroup-driver"], n.kubelet.text("cgroupDriver"), "cgroupfs")
	if _, version := runtimeOf(n); strings.HasPrefix(version, "1.") && own != driver {
		c.refuse(n, "Drain the node, and set the same cgroup driver in both.", "The kubelet uses the cgroup driver %s, but containerd uses %s.", own, driver)
	}
	delete(config, "version")
	config = config.without(defaults, formerDefaults())
	maps.DeleteFunc(config, func(key string, value any) bool {
		// An empty value has no effect unless it replaces a default.
		text := fmt.Sprint(value)
		return text == "map[]" || len(defaults) > 0 && defaults[key] == nil && slices.Contains([]string{"", "0", "false", "[]"}, text)
	})
	if len(defaults) == 0 {
		c.note("containerd did not print its default configuration, so runtime.settings may repeat defaults.")
	}
	c.registries(n, r.own, config, defaults)
	r.settings = config
	for _, key := range sortedKeys(config) {
		if strings.HasSuffix(key, "BinaryName") || strings.HasSuffix(key, "base_runtime_spec") || strings.HasSuffix(key, "ConfigPath") {
			c.note("containerd uses %s on the host. Provide it on each new node.", config.text(key))
		}
	}
}

// containerdFiles merges a configuration file and its imports, in the format of version 3.
// containerd follows only the imports that a file lists, not those of its default configuration.
func (c *converter) containerdFiles(n *node, main string) leaves {
	_, version := runtimeOf(n)
	merged := leaves{}
	for files, i := []string{main}, 0; i < len(files); i++ {
		content, found := n.read(files[i])
		config, ok := parseTOML(content)
		if !ok || !found && n.exists(files[i]) {
			c.refuse(n, "Repair the file.", "%s is not a valid TOML file.", files[i])
		}
		imports, _ := config["imports"].([]any)
		delete(config, "imports")
		for _, pattern := range imports {
			for _, file := range n.glob(beside(files[i], fmt.Sprint(pattern))) {
				if !slices.Contains(files, file) {
					files = append(files, file)
				}
			}
		}
		if inventory.CompareVersions(version, "2.0.0") < 0 { // an import replaces the whole section of a plugin
			for key := range config {
				if keys := strings.Split(key, separator); len(keys) > 1 && keys[0] == "plugins" {
					merged.cut(at(keys[:2]...))
				}
			}
		} else {
			config = toVersion3(config)
		}
		maps.Copy(merged, config)
	}
	return toVersion3(merged)
}

// toVersion3 renames the settings of the configuration versions 1, 2 and 4. kinstall writes version 3.
func toVersion3(config leaves) leaves {
	config = maps.Clone(config)
	move := func(from, to string) {
		if value, ok := config[from]; ok {
			config[to] = value
		}
		for key, value := range config.cut(from) {
			config[at(to, key)] = value
		}
	}
	move(at("plugins", "cri"), criPlugin)
	move(at(criPlugin, "sandbox_image"), at(imagesPlugin, "pinned_images", "sandbox"))
	for _, name := range strings.Fields("registry image_decryption max_concurrent_downloads image_pull_progress_timeout image_pull_with_sync_fs stats_collect_period") {
		move(at(criPlugin, name), at(imagesPlugin, name))
	}
	for _, name := range strings.Fields("snapshotter disable_snapshot_annotations discard_unpacked_layers") {
		move(at(criPlugin, "containerd", name), at(imagesPlugin, name))
	}
	for key, value := range config.cut(criPlugin) {
		name, _, _ := strings.Cut(key, separator)
		if rest, ok := strings.CutSuffix(key, separator+"sandbox_mode"); ok {
			key = at(rest, "sandboxer")
		}
		if strings.Contains(name, "stream") || name == "disable_tcp_service" {
			config[at(criPlugin, key)] = value
		} else {
			config[at(runtimePlugin, key)] = value
		}
	}
	move(at("plugins", "io.containerd.monitor.v1.cgroups"), at("plugins", "io.containerd.monitor.task.v1.cgroups"))
	move(at("plugins", "io.containerd.internal.v1.restart"), at("plugins", "io.containerd.monitor.container.v1.restart"))
	for _, name := range []string{"grpc", "ttrpc", "debug", "metrics"} {
		move(at("plugins", "io.containerd.server.v1."+name), name)
	}
	for _, name := range []string{"address", "tls_ca", "tls_cert", "tls_key"} {
		move(at("plugins", "io.containerd.server.v1.grpc-tcp", name), at("grpc", "tcp_"+name))
	}
	return config
}

// formerDefaults holds the defaults of older versions that have no effect on containerd 2.
func formerDefaults() leaves {
	const linux, tracing = "io.containerd.runtime.v1.linux", "io.containerd.internal.v1.tracing"
	return leaves{
		at("plugins", linux, "runtime"): "runc", at("plugins", linux, "shim"): "containerd-shim",
		at("plugins", tracing, "sampling_ratio"): 1.0, at("plugins", tracing, "service_name"): "containerd",
		at(runtimePlugin, "cni", "bin_dir"): "/opt/cni/bin", at("grpc", "address"): "/run/containerd/containerd.sock",
	}
}
