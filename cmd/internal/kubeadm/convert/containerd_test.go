package convert

import "testing"

// containerd 2.2 and later print an import of conf.d as a default, but read the drop-ins only if
// config.toml has the import.
func TestOnlyImportedDropInsAreConverted(t *testing.T) {
	const imports = "version = 3\nimports = ['/etc/containerd/conf.d/*.toml']\n"
	for config, want := range map[string]string{imports: "77", "version = 3\n": ""} {
		n := &node{Host: &Host{
			Services: map[string]Process{"containerd": {Args: []string{"containerd"}}},
			Output:   map[string]string{ContainerdDefaults: imports},
			Paths: map[string]Entry{
				"/etc/containerd/config.toml":     {Kind: KindFile, Content: []byte(config)},
				"/etc/containerd/conf.d":          {Kind: KindDirectory, Names: []string{"oom.toml"}},
				"/etc/containerd/conf.d/oom.toml": {Kind: KindFile, Content: []byte("version = 3\noom_score = 77\n")},
			},
		}}
		n.Status.NodeInfo.ContainerRuntimeVersion = "containerd://2.3.9"
		r := nodeRuntime{own: &block{kind: "runtime"}}
		(&converter{Result: &Result{}}).containerd(n, &r)
		if got := r.settings.text("oom_score"); got != want {
			t.Errorf("oom_score is %q, want %q, with config.toml:\n%s", got, want, config)
		}
	}
}
