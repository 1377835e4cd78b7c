package preflight

import (
	"fmt"
	"maps"
	"reflect"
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

const (
	containerdDropIns = resource.DropIns(layout.ContainerdDropIns)
	dropInSettings    = "containerd-drop-in-settings"
	runtimePlugin     = `plugins."io.containerd.cri.v1.runtime"`
	imagesPlugin      = `plugins."io.containerd.cri.v1.images"`
)

// importSetting is the attribute of the inventory that makes containerd read its drop-ins.
var importSetting = fmt.Sprintf("imports = [%q]", containerdDropIns.Pattern())

// containerdConfig returns the planned config.toml of a host.
func containerdConfig(p *model.Index, host inventory.Host) (resource.File, bool) {
	for _, s := range p.ByHost[host.Name] {
		if f, ok := s.Resource.(resource.File); ok && f.Path == layout.ContainerdConfig {
			return f, true
		}
	}
	return resource.File{}, false
}

// checkContainerdImport refuses to restore an import that someone has removed from config.toml, if
// the import would activate drop-ins. A missing or invalid config.toml is restored, because
// containerd can't start with such a file.
func checkContainerdImport(p *model.Index, host inventory.Host, o model.Observation) []model.Problem {
	files, _ := containerdDropIns.Files(o.Facts)
	found, _ := o.Facts.File(layout.ContainerdConfig)
	if len(files) == 0 || !found.HasContent {
		return nil
	}
	config, _ := containerdConfig(p, host)
	imported, valid := containerdDropIns.ImportedBy(layout.ContainerdConfig, found.Content)
	if imported || !valid || containerdDropIns.Active(o.Facts, found.Content) || config.Import == nil || config.On(o.Facts).Digest() != config.Digest() {
		return nil
	}
	return []model.Problem{{
		Code: "drop-ins-import-removed", Host: host.Name, Summary: fmt.Sprintf("the import of drop-ins was removed from %s, and restoring it would make containerd read %s", config.Path, model.Enumerate(files)),
		Hint: "remove the drop-ins that you don't need. To use drop-ins, add this line to runtime.settings, or set an empty list to ignore them:\n" + importSetting,
	}}
}

// containerdRisks warns about drop-ins that containerd does not read, and about drop-ins that
// override the inventory.
func containerdRisks(p *model.Index, host inventory.Host, o model.Observation) []model.Problem {
	files, _ := containerdDropIns.Files(o.Facts)
	if len(files) == 0 {
		return nil
	}
	config, ok := containerdConfig(p, host)
	if !ok {
		return nil
	}
	if imported, _ := containerdDropIns.ImportedBy(config.Path, []byte(config.On(o.Facts).Content)); imported {
		lines, _ := o.Facts.Condition(dropInSettings)
		return overriddenSettings(p.Inventory, host, lines)
	}
	if config.Import == nil { // the inventory lists other imports
		return nil
	}
	return []model.Problem{{
		Code: "drop-ins-ignored", Host: host.Name, Summary: fmt.Sprintf("containerd ignores %s, because kinstall does not activate drop-ins that it finds on a host", model.Enumerate(files)),
		Hint: "remove the drop-ins that you don't need. To use drop-ins, add this line to runtime.settings:\n" + importSetting,
	}}
}

// inventorySettings returns the settings of containerd that the inventory determines or that
// kinstall depends on, by their dotted keys.
func inventorySettings(inv *inventory.Inventory, rt *inventory.Runtime) map[string]any {
	containerd := component.RuntimeOf(inv)
	settings := map[string]any{
		"root": containerd.Data, "state": "/run/containerd", "grpc.address": containerd.CRISocket,
		imagesPlugin + ".snapshotter":                                     "overlayfs",
		imagesPlugin + ".pinned_images.sandbox":                           rt.SandboxImage,
		runtimePlugin + ".containerd.runtimes.runc.options.SystemdCgroup": rt.CgroupDriver != inventory.CgroupFS,
	}
	if len(rt.Registries) > 0 {
		settings[imagesPlugin+".registry.config_path"] = layout.ContainerdRegistries
	}
	flattenSettings(settings, "", rt.Settings)
	delete(settings, "imports") // containerd combines the imports of all files
	return settings
}

// flattenSettings adds the values of nested tables to flat, under their dotted keys.
func flattenSettings(flat map[string]any, prefix string, table map[string]any) {
	for key, value := range table {
		if strings.Contains(key, ".") {
			key = strconv.Quote(key)
		}
		if inner, ok := value.(map[string]any); ok {
			flattenSettings(flat, prefix+key+".", inner)
		} else {
			flat[prefix+key] = value
		}
	}
}

// dropInSettingsQuery returns the query for the lines of the drop-ins that may override the
// inventory. Its answer has the path of each drop-in, followed by those lines, each after the
// header of its table. It does not fetch whole drop-ins, because they may contain passwords.
func dropInSettingsQuery(inv *inventory.Inventory, rt *inventory.Runtime) fact.Query {
	names := []string{"sandbox_image"}
	for key := range inventorySettings(inv, rt) {
		names = append(names, key[strings.LastIndex(key, ".")+1:])
	}
	slices.Sort(names)
	return fact.Query{
		Kind: fact.KindCondition, Name: dropInSettings, Args: append([]string{layout.ContainerdDropIns}, slices.Compact(names)...),
		Script: "dir=$1\nshift\n" + resource.EachDropIn + `	[ -f "$f" ] || continue
	printf '%s\n' "$f"
	table=
	while read -r line || [ -n "$line" ]; do
		case $line in \[*) table=$line ;; esac
		for key; do
			case $line in "$key"[[:blank:]=]*) printf '%s\n' ${table:+"$table"} "$line" ;; esac
		done
	done <"$f"
done`,
	}
}

// toVersion3 renames the keys of the configuration versions 2 and 4 that kinstall depends on.
var toVersion3 = strings.NewReplacer(
	`plugins."io.containerd.grpc.v1.cri".sandbox_image`, imagesPlugin+".pinned_images.sandbox",
	`plugins."io.containerd.grpc.v1.cri".containerd.snapshotter`, imagesPlugin+".snapshotter",
	`plugins."io.containerd.grpc.v1.cri".registry`, imagesPlugin+".registry",
	`plugins."io.containerd.grpc.v1.cri"`, runtimePlugin,
	`plugins."io.containerd.server.v1.grpc"`, "grpc",
)

// overriddenSettings evaluates the answer to dropInSettingsQuery. Its warnings name keys but no
// values, because a value may be a secret.
func overriddenSettings(inv *inventory.Inventory, host inventory.Host, lines []string) []model.Problem {
	wanted, overridden := inventorySettings(inv, host.Runtime), map[string][]string{}
	file, table := "", ""
	for _, line := range lines {
		switch {
		case strings.HasPrefix(line, "/"):
			file, table = line, ""
		case strings.HasPrefix(line, "["):
			table = line
		default:
			var document map[string]any
			if toml.Unmarshal([]byte(table+"\n"+line), &document) != nil {
				continue // the value spans several lines
			}
			found := map[string]any{}
			flattenSettings(found, "", document)
			for key, value := range found {
				if _, known := wanted[key]; !known {
					key = toVersion3.Replace(key)
				}
				if want, known := wanted[key]; known && !reflect.DeepEqual(want, value) {
					overridden[file] = append(overridden[file], key)
				}
			}
		}
	}
	var risks []model.Problem
	for _, file := range slices.Sorted(maps.Keys(overridden)) {
		slices.Sort(overridden[file])
		risks = append(risks, model.Problem{
			Code: "drop-in-overrides", Host: host.Name, Summary: fmt.Sprintf("%s overrides %s of containerd's configuration", file, model.Enumerate(slices.Compact(overridden[file]))),
			Hint: "set the same values in the drop-in and in the inventory. nvidia-ctk copies settings into its drop-in, so run it again after the apply, and restart containerd",
		})
	}
	return risks
}
