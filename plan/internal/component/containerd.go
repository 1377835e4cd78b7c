package component

import (
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func containerdKind() RuntimeKind {
	const data = "/var/lib/containerd"
	return RuntimeKind{
		Kind: inventory.RuntimeContainerd, Add: (*Compiler).containerd, Releases: containerdReleases,
		Unit: layout.ContainerdUnit, CRIUnit: layout.ContainerdUnit, CRISocket: "/run/containerd/containerd.sock",
		Config: layout.ContainerdConfig, Data: data, Forward: "FORWARD", ChecksLayers: true,
		Storage: []StorageSetting{
			{Keys: [][]string{{"root"}}, Default: data},
			{Keys: [][]string{{"state"}}, Default: "/run/containerd"},
			{Keys: [][]string{
				{"plugins", "io.containerd.cri.v1.images", "snapshotter"},
				{"plugins", "io.containerd.grpc.v1.cri", "containerd", "snapshotter"}, // an imported host may have a file of version 2
			}, Default: "overlayfs"},
		},
	}
}

func containerdReleases(inv *inventory.Inventory, architecture string) []Release {
	rt := inv.Runtime
	containerd := github("containerd/containerd", rt.Version) + "containerd-" + rt.Version + "-linux-" + architecture + ".tar.gz"
	runc := github("opencontainers/runc", rt.RuncVersion)
	return []Release{
		{
			Name: layout.ReleaseContainerd, Version: rt.Version, Location: containerd,
			Checksum: Checksum{containerd + ".sha256sum", ChecksumList},
			Members:  members("bin/", "/usr/local/bin/", "containerd", "containerd-shim-runc-v2", "ctr"),
		},
		{
			Name: layout.ReleaseRunc, Version: rt.RuncVersion, Location: runc + "runc." + architecture,
			Checksum: Checksum{runc + "runc.sha256sum", ChecksumList},
			Members:  []resource.Member{{To: "/usr/local/sbin/runc", Mode: 0o755}},
		},
	}
}

func (c *Compiler) containerd(h inventory.Host) model.StepID {
	inputs := c.containerdInputs(h)
	after := [][]model.StepID{model.InputSteps(h.Name, inputs), model.IDOf(h.Name, resource.Module{Name: "overlay"})}
	if OnBridgedCNI(c.Inventory, h) {
		// Otherwise containerd would create the directory itself, with a different mode.
		after = append(after, model.IDOf(h.Name, resource.Directory{Path: "/etc/cni/net.d"}))
	}
	rollout := c.runtimeRollout(h, layout.ContainerdUnit, resource.Check{Kind: resource.CheckContainerd, Host: h.Name, Text: "containerd answers"})
	return c.addService(h.Name, resource.Unit{Name: layout.ContainerdUnit, Inputs: inputs}, rollout, after...)
}

// containerdInputs adds all of containerd's files. It returns the files that restart containerd
// when they change.
func (c *Compiler) containerdInputs(h inventory.Host) []resource.Input {
	rt := h.Runtime
	config := c.Templates.Render("etc/containerd/config.toml", map[string]any{
		"RegistryConfig": len(rt.Registries) > 0,
		"SandboxImage":   rt.SandboxImage,
		"SystemdCgroup":  rt.CgroupDriver != inventory.CgroupFS,
	})
	inputs := []resource.Input{
		c.artifact(h, layout.ReleaseContainerd),
		c.artifact(h, layout.ReleaseRunc),
		c.shared(h.Name, c.containerdConfig(config, rt.Settings)),
		// The template needs to know whether the host is a node. Without a kubelet to set their OOM
		// scores, containers would inherit containerd's score.
		c.unitFile(h.Name, layout.ContainerdUnit, map[string]any{"Node": h.IsNode()}),
	}
	inputs = append(inputs, c.proxy(h, layout.ContainerdUnit)...)
	// CNI plugins are executed for each pod, so changing them needs no restart.
	c.artifact(h, layout.ReleaseCNI)
	for _, registry := range rt.Registries {
		c.containerdRegistry(h, registry)
	}
	return inputs
}

// containerdConfig returns config.toml with the user's settings. The file imports the drop-ins,
// unless the settings have their own list of imports. The import must be in the file: containerd
// 2.2 and later print it as a default, but most versions follow only the imports that a file lists.
func (c *Compiler) containerdConfig(rendered []byte, settings map[string]any) resource.File {
	f := NewFile(layout.ContainerdConfig, c.merged(rendered, settings, MergedTOML))
	if _, listed := settings["imports"]; !listed {
		optional := &resource.OptionalImport{
			DropIns: layout.ContainerdDropIns, Without: f.Content, WithoutSHA256: f.SHA256,
			Ignoring:  string(c.merged(rendered, inventory.Merged(settings, map[string]any{"imports": []any{}}), MergedTOML)),
			ByDefault: resource.ImportsByDefault(c.Inventory.Runtime.Version),
		}
		settings = inventory.Merged(settings, map[string]any{"imports": []any{optional.DropIns.Pattern()}})
		f = NewFile(layout.ContainerdConfig, c.merged(rendered, settings, MergedTOML))
		f.Import = optional
	}
	f.Format = resource.FormatTOML
	return f
}
