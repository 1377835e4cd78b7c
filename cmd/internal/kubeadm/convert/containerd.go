package convert

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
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

// upstreamDefaults is the output of `containerd config default` for the official build. A
// distribution's build, or an older version, has other defaults.
//
//go:embed containerd-defaults.toml
var upstreamDefaults []byte

const (
	containerdConfig = "/etc/containerd/config.toml"
	dropInPattern    = "/etc/containerd/conf.d/*.toml"
)

func parseVersion3(content []byte) leaves {
	config, _ := parseTOML(content)
	delete(config, "version")
	delete(config, "imports")
	return toVersion3(config)
}

// containerd converts the effective settings of the running containerd. It omits those that the new
// containerd has by default, and those of the drop-ins that it keeps reading.
func (c *converter) containerd(n *node, r *nodeRuntime) {
	flags := c.serviceFlags(n, "containerd", "config", "c")
	files := c.containerdFiles(n, cmp.Or(flags["config"], flags["c"], containerdConfig))
	defaults, upstream := parseVersion3([]byte(n.Output[ContainerdDefaults])), parseVersion3(upstreamDefaults)
	delete(upstream, at("plugins", "io.containerd.runtime.v2.task", "platforms")) // depends on the host's architecture
	dump := parseVersion3([]byte(n.Output[ContainerdDump]))
	_, version := runtimeOf(n)
	if len(dump) == 0 {
		c.note("containerd did not print its effective configuration, so the import has derived it from the files.")
	}
	if len(dump) == 0 || inventory.MinorOf(version) == "2.0" { // 2.0 dumps a file of version 2 without its CRI settings
		dump = merged(defaults, dump, files.settings)
	}
	config := maps.Clone(dump)

	r.sandbox = config.take(at(imagesPlugin, "pinned_images", "sandbox"))
	driver := "systemd"
	if config.take(at(runtimePlugin, "containerd", "runtimes", "runc", "options", "SystemdCgroup")) != "true" {
		driver = "cgroupfs"
		r.own.set("cgroup_driver", driver)
	}
	// The kubelet uses the driver of containerd 2, but can't ask containerd 1.7 for its driver.
	own := cmp.Or(n.flags["cgroup-driver"], n.kubelet.text("cgroupDriver"), "cgroupfs")
	if strings.HasPrefix(version, "1.") && own != driver {
		c.refuse(n, "Drain the node, and set the same cgroup driver in both.", "The kubelet uses the cgroup driver %s, but containerd uses %s.", own, driver)
	}
	config = config.without(formerDefaults())
	maps.DeleteFunc(config, func(key string, value any) bool {
		later, known := upstream[key]
		isDefault := reflect.DeepEqual(value, defaults[key]) || defaults[key] == nil && isEmpty(value)
		return files.kept[key] != nil || fmt.Sprint(value) == "map[]" || isDefault && (!known || sameSetting(value, later))
	})
	c.registries(n, r.own, config, defaults)
	if r.settings = config; files.imports != nil {
		config["imports"] = files.imports
	}
	for _, key := range sortedKeys(config) {
		if slices.ContainsFunc([]string{"BinaryName", "base_runtime_spec", "ConfigPath", "bin_dir", "bin_dirs"}, func(name string) bool { return strings.HasSuffix(key, name) }) && !isEmpty(config[key]) {
			c.note("containerd uses %s on the host. Provide it on each new node.", config.text(key))
		}
	}
	delete(dump, at(runtimePlugin, "containerd", "runtimes", "runc", "options", "BinaryName")) // runc moves, as the guide says
	delete(dump, at(runtimePlugin, "cni", "bin_dir"))                                          // kept, unless it equals the default of bin_dirs
	c.running = append(c.running, runningConfig{n.Name, containerdConfig, "containerd", dump, func(content []byte) leaves {
		return merged(upstream, parseVersion3(content), files.kept)
	}})
}

// containerdFiles holds the content of a configuration file and its imports, in the format of version 3.
type containerdFiles struct {
	settings leaves
	imports  []any  // the patterns that the new configuration must import, or nil
	kept     leaves // the settings in the files of these patterns
}

// containerdFiles reads a configuration file, and the imports that the running containerd follows.
func (c *converter) containerdFiles(n *node, main string) containerdFiles {
	_, version := runtimeOf(n)
	all, dropIns, files, keeps := leaves{}, leaves{}, []string{main}, true
	var patterns []any
	for i := 0; i < len(files); i++ {
		content, found := n.read(files[i])
		config, ok := parseTOML(content)
		if !ok || !found && n.exists(files[i]) {
			c.refuse(n, "Repair the file.", "%s is not a valid TOML file.", files[i])
		}
		imports, listed := config["imports"].([]any)
		if i == 0 && !listed && resource.ImportsByDefault(version) {
			imports = []any{dropInPattern}
		}
		for _, pattern := range imports {
			absolute := beside(files[i], fmt.Sprint(pattern))
			if i == 0 && absolute != main {
				patterns = append(patterns, absolute)
			}
			for _, file := range n.glob(absolute) {
				if !slices.Contains(files, file) {
					files = append(files, file)
				}
			}
		}
		if inventory.CompareVersions(version, "2.0.0") < 0 { // an import replaces the whole section of a plugin
			for key := range config {
				if keys := strings.Split(key, separator); len(keys) > 1 && keys[0] == "plugins" {
					all.cut(at(keys[:2]...))
				}
			}
			maps.Copy(all, config)
		} else {
			maps.Copy(all, toVersion3(config))
		}
		if format, _ := config["version"].(int64); i > 0 {
			keeps = keeps && format <= 3 // containerd refuses a drop-in that is newer than kinstall's file
			maps.Copy(dropIns, parseVersion3(content))
		}
	}
	delete(all, "version")
	delete(all, "imports")
	result := containerdFiles{settings: toVersion3(all)}
	for _, file := range n.glob(dropInPattern) {
		if !slices.Contains(files, file) {
			c.note("containerd does not read %s, and the takeover does not change that.", file)
		}
	}
	switch read := strings.Join(files[1:], ", "); {
	case !keeps:
		c.note("The settings of %s are now in runtime.settings. containerd no longer reads these files, because kinstall's config.toml has version 3 and they are newer.", read)
	case read != "":
		c.note("containerd keeps reading %s. These settings override the inventory. Provide them on each new node.", read)
		fallthrough
	case len(patterns) > 1 || len(patterns) == 1 && patterns[0] != dropInPattern:
		result.imports, result.kept = patterns, dropIns
	}
	return result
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
