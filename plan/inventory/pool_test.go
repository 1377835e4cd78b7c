package inventory

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// inPools returns an inventory with a control-plane node, and a worker "b" in the pool "p".
func inPools(top, pool, host string) string {
	return fmt.Sprintf(`
cluster "c" {
  version = "1.36.3"
}
host "a" {
  address = "10.1.0.1"
  roles   = ["etcd", "master"]
}
%s
pool "p" {
  %s
}
host "b" {
  address = "10.1.0.2"
  roles   = ["worker"]
  pool    = "p"
  %s
}
`, top, pool, host)
}

// TestPools checks how top-level, pool and host settings are merged.
func TestPools(t *testing.T) {
	for _, tt := range []struct {
		name, top, pool, host string
		got                   func(Host) any
		want                  any
	}{
		{
			name: "labels are merged key by key",
			pool: `labels = { zone = "north", disk = "ssd" }`, host: `labels = { zone = "south", rack = "7" }`,
			got: func(h Host) any { return h.Labels }, want: map[string]string{"zone": "south", "disk": "ssd", "rack": "7"},
		},
		{
			name: "a host removes a label of its pool",
			pool: `labels = { zone = "north", disk = "ssd" }`, host: `labels = { zone = null }`,
			got: func(h Host) any { return h.Labels }, want: map[string]string{"disk": "ssd"},
		},
		{
			name: "a pool's taints", pool: `taints = ["x:NoSchedule"]`,
			got: func(h Host) any { return h.Taints }, want: []Taint{{Key: "x", Effect: "NoSchedule"}},
		},
		{
			name: "a host's taints replace its pool's", pool: `taints = ["x:NoSchedule", "y:NoExecute"]`, host: `taints = ["z=1:NoExecute"]`,
			got: func(h Host) any { return h.Taints }, want: []Taint{{Key: "z", Value: "1", Effect: "NoExecute"}},
		},
		{
			name: "an empty list replaces the pool's taints", pool: `taints = ["x:NoSchedule"]`, host: `taints = []`,
			got: func(h Host) any { return len(h.Taints) }, want: 0,
		},
		{
			name: "args key by key", top: "kubelet {\n args = { v = 1, seccomp-default = true }\n}",
			pool: "kubelet {\n args = { v = 2, max-open-files = 5 }\n}", host: "kubelet {\n args = { max-open-files = 6 }\n}",
			got:  func(h Host) any { return h.Kubelet.Args },
			want: map[string]string{"v": "2", "seccomp-default": "true", "max-open-files": "6"},
		},
		{
			name: "settings key by key, objects within objects too; lists as a whole",
			top:  "kubelet {\n settings = { maxPods = 100, evictionHard = { \"memory.available\" = \"1Gi\", \"nodefs.available\" = \"5%\" }, allowedUnsafeSysctls = [\"net.core.somaxconn\"] }\n}",
			pool: "kubelet {\n settings = { maxPods = 32, evictionHard = { \"memory.available\" = \"2Gi\" }, featureGates = { AllAlpha = true, AllBeta = true } }\n}",
			host: "kubelet {\n settings = { featureGates = { AllBeta = false }, allowedUnsafeSysctls = [\"kernel.msgmax\"] }\n}",
			got:  func(h Host) any { return h.Kubelet.Settings },
			want: map[string]any{
				"maxPods": int64(32), "evictionHard": map[string]any{"memory.available": "2Gi", "nodefs.available": "5%"},
				"featureGates": map[string]any{"AllAlpha": true, "AllBeta": false}, "allowedUnsafeSysctls": []any{"kernel.msgmax"},
			},
		},
		{
			name: "null means unset", top: "kubelet {\n settings = { maxPods = 100 }\n}",
			pool: "kubelet {\n args = null\n settings = { maxPods = null }\n}", host: "kubelet {\n settings = null\n}",
			got: func(h Host) any { return h.Kubelet.Settings["maxPods"] }, want: int64(100),
		},
		{
			name: "an empty map overrides nothing", top: "kubelet {\n args = { v = 1 }\n}", pool: "kubelet {\n args = {}\n settings = {}\n}", host: "runtime {\n settings = {}\n}",
			got: func(h Host) any { return []any{h.Kubelet.Args, len(h.Kubelet.Settings)} }, want: []any{map[string]string{"v": "1"}, 0},
		},
		{
			name: "objects in settings may be empty", pool: "runtime {\n settings = { a = { b = 1 }, c = {} }\n}", host: "runtime {\n settings = { a = {}, c = { d = {} } }\n}",
			got:  func(h Host) any { return h.Runtime.Settings },
			want: map[string]any{"a": map[string]any{"b": int64(1)}, "c": map[string]any{"d": map[string]any{}}},
		},
		{
			name: "an object in place of a text, and the other way round", top: "runtime \"containerd\" {\n settings = { a = \"text\", b = { c = 1 } }\n}", pool: "runtime {\n settings = { a = { b = 1 }, b = \"text\" }\n}",
			got:  func(h Host) any { return h.Runtime.Settings },
			want: map[string]any{"a": map[string]any{"b": int64(1)}, "b": "text"},
		},
		{
			name: "empty blocks", pool: "kubelet {}\n runtime {}", host: "runtime {\n registry \"docker.io\" {}\n }",
			got: func(h Host) any { return len(h.Runtime.Registries) }, want: 1,
		},
		{
			name: "cluster-wide attributes are inherited", top: "kubelet {\n certificates = \"rotated\"\n}", host: "kubelet {\n args = { v = 2 }\n}",
			got: func(h Host) any { return h.Kubelet.Certificates }, want: CertificatesRotated,
		},
		{
			name: "a pool's cgroup driver", pool: "runtime {\n cgroup_driver = \"cgroupfs\"\n}",
			got: func(h Host) any { return h.Runtime.CgroupDriver }, want: CgroupFS,
		},
		{
			name: "a pool's cgroup driver from kubelet settings", pool: "kubelet {\n settings = { cgroupDriver = \"cgroupfs\" }\n}",
			got: func(h Host) any { return h.Runtime.CgroupDriver }, want: CgroupFS,
		},
		{
			name: "a host with its own runtime settings inherits that driver", pool: "kubelet {\n settings = { cgroupDriver = \"cgroupfs\" }\n}", host: "runtime {\n settings = { debug = { level = \"info\" } }\n}",
			got: func(h Host) any { return h.Runtime.CgroupDriver }, want: CgroupFS,
		},
		{
			name: "a runtime's settings", top: "runtime \"containerd\" {\n version = \"2.4.1\"\n settings = { debug = { level = \"info\", format = \"json\" } }\n}", pool: "runtime {\n settings = { debug = { level = \"debug\" } }\n}",
			got: func(h Host) any { return []any{h.Runtime.Settings, h.Runtime.Version} }, want: []any{map[string]any{"debug": map[string]any{"level": "debug", "format": "json"}}, "2.4.1"},
		},
		{
			name: "a registry replaces the one with the same name",
			top:  "runtime \"containerd\" {\n registry \"docker.io\" {\n mirrors = [\"https://all\"]\n username = \"u\"\n password_file = \"p\"\n }\n registry \"other\" {}\n}",
			pool: "runtime {\n registry \"docker.io\" {\n mirrors = [\"https://pool\"]\n }\n registry \"third\" {}\n}",
			got: func(h Host) any {
				var all []string
				for _, r := range h.Runtime.Registries {
					all = append(all, r.Name+strings.Join(r.Mirrors, " ")+r.Username)
				}
				return all
			},
			want: []string{"docker.iohttps://pool", "other", "third"},
		},
		{
			name: "a proxy replaces the inherited one", top: "runtime \"containerd\" {\n proxy {\n http = \"http://all:1\"\n https = \"http://all:1\"\n }\n}", pool: "runtime {\n proxy {\n http = \"http://pool:1\"\n }\n}",
			got: func(h Host) any { return *h.Runtime.Proxy }, want: Proxy{HTTP: "http://pool:1"},
		},
		{
			name: "no proxy", pool: "runtime {\n proxy {\n http = \"http://pool:1\"\n }\n}", host: "runtime {\n proxy {}\n}",
			got: func(h Host) any { return h.Runtime.Proxy == nil }, want: true,
		},
		{
			name: "Docker's attributes", top: "runtime \"docker\" {\n log_max_file = 4\n}", pool: "runtime {\n live_restore = false\n log_max_size = \"50m\"\n}",
			got: func(h Host) any {
				return []any{h.Runtime.LiveRestore, h.Runtime.LogMaxSize, h.Runtime.LogMaxFile, h.Runtime.Package}
			}, want: []any{false, "50m", 4, "docker.io"},
		},
		{
			name: "a pool without overrides keeps the top-level settings", pool: `labels = { a = "b" }`,
			got: func(h Host) any { return h.Kubelet.Settings == nil && h.Kubelet.Args == nil && h.Runtime.Proxy == nil }, want: true,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inv := mustLoad(t, inPools(tt.top, tt.pool, tt.host))
			if diff := cmp.Diff(tt.want, tt.got(inv.Hosts[1])); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			first := inv.Hosts[0]
			if first.Kubelet != &inv.Kubelet || first.Runtime != &inv.Runtime || len(first.Labels) != 1 || len(first.Taints) != 1 {
				t.Errorf("a host without overrides: %+v", first)
			}
			resolved := string(Resolved(inv))
			again := mustLoad(t, resolved)
			if diff := cmp.Diff(inv, again, comparers()); diff != "" {
				t.Errorf("the canonical form gives another inventory (-first +again):\n%s\n%s", diff, resolved)
			}
		})
	}
}

// Hosts without overrides share their pool's settings structs.
func TestHostsSharePoolSettings(t *testing.T) {
	inv := mustLoad(t, inPools("", "kubelet {\n settings = { maxPods = 32 }\n}", `
}
host "c" {
  count   = 2
  address = cidrhost("10.1.1.0/24", count.index + 1)
  roles   = ["worker"]
  pool    = "p"
  labels  = { a = "b" }
}
host "d" {
  address = "10.1.0.3"
  roles   = ["worker"]
  pool    = "p"
  kubelet {
    args = { v = 2 }
  }`))
	b, c := inv.Hosts[1], inv.Hosts[4]
	if b.Kubelet != inv.Hosts[3].Kubelet || b.Runtime != &inv.Runtime || c.Kubelet == b.Kubelet || c.Kubelet.Settings["maxPods"] != int64(32) {
		t.Errorf("%+v and %+v", b, c)
	}
	if b.Kubelet.Args["v"] != "" || inv.Kubelet.Settings != nil {
		t.Error("a host's override changed other hosts")
	}
}

// The example of each attribute is valid in pools and hosts.
func TestSchemaExamplesOfPools(t *testing.T) {
	mustLoad(t, strings.Replace(inPools("", "", ""), "pool \"p\" {", poolBlock().Example+"\npool \"p\" {", 1))
	b := poolBlock()
	for _, a := range b.Attrs {
		mustLoad(t, inPools("", a.Name+" = "+a.Shown(), ""))
	}
	for _, n := range b.Blocks {
		for _, a := range n.Attrs {
			if a.Refusal != nil {
				continue
			}
			top := ""
			if len(a.Labels) > 0 {
				top = fmt.Sprintf("%s %q {}", n.Name, a.Labels[0])
			}
			block := fmt.Sprintf("%s {\n %s = %s\n}", n.Name, a.Name, a.Shown())
			mustLoad(t, inPools(top, block, ""))
			mustLoad(t, inPools(top, "", block))
		}
	}
}

// A pool's kubelet or runtime block rejects an attribute if and only if the schema marks it as
// clusterWide.
func TestClusterWideAttributesCannotBeOverridden(t *testing.T) {
	for _, b := range []*schema.Block{kubeletBlock(), runtimeBlock()} {
		n := poolBlock().Nested(b.Name)
		for _, a := range b.Attrs {
			refused := false
			_, _, diags := loadText(inPools("", fmt.Sprintf("%s {\n %s = %s\n}", n.Name, a.Name, a.Shown()), ""), Options{})
			for _, diag := range diags {
				refused = refused || diag.Summary == problem.CommonSetting.Summary
			}
			if refused != a.ClusterWide {
				t.Errorf("%s.%s: refused %v\n%s", b.Name, a.Name, refused, render(t, map[string]*hcl.File{}, diags))
			}
		}
	}
}
