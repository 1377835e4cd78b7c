package component_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// refusedBy loads an inventory with the given block and returns its diagnostics.
func refusedBy(t *testing.T, block string) string {
	t.Helper()
	text := "cluster \"c\" {\n  version = \"1.36.3\"\n}\nhost \"a\" {\n  address = \"10.1.0.1\"\n  roles = [\"etcd\", \"master\"]\n}\n" + block + "\n"
	_, _, diags := inventory.Load("/inventory.hcl", inventory.Options{HomeDir: "/home/user", ReadFile: func(path string) ([]byte, error) {
		if path == "/inventory.hcl" {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}})
	var all []string
	for _, d := range diags {
		all = append(all, d.Summary+": "+d.Detail)
	}
	return strings.Join(all, "\n")
}

// Users can't override a flag that kinstall sets, unless this test lists it as overridable.
//
// kinstall also rejects flags that are not in its lists of known flags, so those lists must be
// complete. The test checks that they include at least every flag that kinstall sets.
func TestReservedFlagsCannotBeOverridden(t *testing.T) {
	inv := plantest.Load(t, "lab")
	p := plantest.Compile(t, plantest.Dual(inv))
	overridable := map[string][]string{
		"api_server": {
			"enable-admission-plugins", "goaway-chance", "kubelet-preferred-address-types", "shutdown-delay-duration", "shutdown-watch-termination-grace-period",
			// The user may override the hardening flags.
			"audit-log-maxage", "audit-log-maxbackup", "audit-log-maxsize", "audit-log-path", "audit-policy-file", "authentication-config",
			"profiling", "service-account-extend-token-expiration", "tls-cipher-suites",
		},
		// The user may override bind-address, because the probes then use the same address.
		"controller_manager": {"bind-address", "controllers", "leader-elect-lease-duration", "leader-elect-renew-deadline", "profiling"},
		"scheduler":          {"bind-address", "leader-elect-lease-duration", "leader-elect-renew-deadline", "profiling"},
		"kubelet":            nil,
		"etcd":               {"feature-gates", "watch-progress-notify-interval"},
	}
	own := map[string][]string{}
	for _, s := range p.Steps {
		switch r := s.Resource.(type) {
		case resource.StaticPod:
			block := map[string]string{"kube-apiserver": "api_server", "kube-controller-manager": "controller_manager", "kube-scheduler": "scheduler"}[r.Name]
			own[block] = append(own[block], flagsIn(r.Manifest, "- --")...)
		case resource.File:
			switch r.Path {
			case "/etc/systemd/system/kubelet.service":
				own["kubelet"] = append(own["kubelet"], flagsIn(r.Content, `"--`)...)
			case "/etc/etcd/etcd.env", "/etc/etcd/bootstrap.env":
				for line := range strings.Lines(r.Content) {
					if name, _, ok := strings.Cut(line, "="); ok && strings.HasPrefix(name, "ETCD_") {
						own["etcd"] = append(own["etcd"], strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, "ETCD_"), "_", "-")))
					}
				}
			}
		}
	}
	lists := map[string]string{"api_server": "kube-apiserver-1.36", "controller_manager": "kube-controller-manager-1.36", "scheduler": "kube-scheduler-1.36", "kubelet": "kubelet-1.36", "etcd": "etcd-3.6"}
	for block, free := range overridable {
		list, err := os.ReadFile(plantest.Path("plan/inventory/internal/upstream/flags", lists[block]+".txt"))
		if err != nil {
			t.Fatal(err)
		}
		flags := slices.Compact(slices.Sorted(slices.Values(own[block])))
		if len(flags) < 4 {
			t.Errorf("%s: only the flags %v were found", block, flags)
		}
		for _, name := range flags {
			if !slices.Contains(strings.Fields(string(list)), name) {
				t.Errorf("the list %s has no %s", lists[block], name)
			}
			said := refusedBy(t, fmt.Sprintf("%s {\n  args = { %s = \"x\" }\n}", block, name))
			if refused := strings.Contains(said, "is set by kinstall"); refused == slices.Contains(free, name) {
				t.Errorf("%s.args.%s: refused is %v: %s", block, name, refused, said)
			}
		}
	}
}

func flagsIn(text, before string) []string {
	var names []string
	for line := range strings.Lines(text) {
		if _, rest, ok := strings.Cut(strings.ReplaceAll(line, `- "--`, "- --"), before); ok {
			name, _, _ := strings.Cut(rest, "=")
			names = append(names, name)
		}
	}
	return names
}

// Users can't override a setting in a generated configuration, unless it is listed here.
func TestReservedSettingsCannotBeOverridden(t *testing.T) {
	free := []string{
		"kubelet.failSwapOn", "kubelet.resolvConf",
		"kubelet.clusterDNS", // users override this to run a node-local DNS cache
		// The user may choose either driver, because the container runtime gets the same one.
		"kubelet.cgroupDriver",
		"kubelet.podPidsLimit", "kubelet.protectKernelDefaults", "kubelet.seccompDefault", "kubelet.tlsCipherSuites",
		"runtime.imports",
		"runtime.plugins.'io.containerd.cri.v1.runtime'.containerd.default_runtime_name",
		"runtime.plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc.runtime_type",
		"runtime.plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc.options.BinaryName",
		"runtime.plugins.'io.containerd.cri.v1.images'.registry.config_path",
	}
	inv := plantest.Load(t, "lab")
	inv.Kubelet.Settings, inv.KubeProxy.Settings, inv.Runtime.Settings = nil, nil, nil
	p := plantest.Compile(t, inv)
	block := map[string]string{layout.KubeletConfig: "kubelet", "/var/lib/kube-proxy/config.yaml": "kube_proxy", "/etc/containerd/config.toml": "runtime"}
	checked := map[string]bool{}
	for _, s := range p.Steps {
		f, ok := s.Resource.(resource.File)
		if !ok || block[f.Path] == "" {
			continue
		}
		var config map[string]any
		var err error
		if strings.HasSuffix(f.Path, ".toml") {
			err = toml.Unmarshal([]byte(f.Content), &config)
		} else {
			err = yaml.Unmarshal([]byte(f.Content), &config)
		}
		if err != nil {
			t.Fatal(err)
		}
		walkSettings(config, nil, func(path []string, value any) {
			name, nested := block[f.Path], fmt.Sprintf("%#v", value)
			switch value.(type) {
			case []any:
				nested = "[]"
			case float64, int64:
				nested = fmt.Sprint(value)
			}
			for i := len(path) - 1; i >= 0; i-- {
				nested = fmt.Sprintf("{ %q = %s }", path[i], nested)
			}
			for _, step := range path {
				if strings.Contains(step, ".") {
					step = "'" + step + "'"
				}
				name += "." + step
			}
			if checked[name] {
				return
			}
			checked[name] = true
			label := ""
			if block[f.Path] == "runtime" {
				label = ` "containerd"`
			}
			said := refusedBy(t, fmt.Sprintf("%s%s {\n  settings = %s\n}", block[f.Path], label, nested))
			if refused := strings.Contains(said, "is set by kinstall"); refused == slices.Contains(free, name) {
				t.Errorf("%s: refused is %v: %s", name, refused, said)
			}
		})
	}
	if len(checked) < 20 {
		t.Errorf("only %d settings were found", len(checked))
	}
}

func walkSettings(m map[string]any, path []string, leaf func(path []string, value any)) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		at := append(slices.Clone(path), key)
		if inner, ok := m[key].(map[string]any); ok {
			walkSettings(inner, at, leaf)
		} else {
			leaf(at, m[key])
		}
	}
}
