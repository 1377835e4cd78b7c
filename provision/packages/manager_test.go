package packages

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/provision/internal/shelltest"
	"github.com/kinstall/kinstall/provision/ssh"
)

// TestManagerConformance checks what callers expect of every Manager. The end-to-end tests run the
// scripts with the real package managers.
func TestManagerConformance(t *testing.T) {
	for _, release := range distribution.Releases() {
		if Of(release) == nil {
			t.Errorf("%s %s has no package manager", release.Name, release.Version)
		}
	}
	labels, names := map[string]bool{}, []string{"nginx", shelltest.Hostile}
	for name, m := range managers {
		t.Run(string(name), func(t *testing.T) {
			shelltest.Parse(t, "Install", m.Install(names, names, names))
			shelltest.Parse(t, "Upgrade", m.Upgrade(names))
			shelltest.Parse(t, "TryDownload", m.TryDownload(shelltest.Hostile))
			shelltest.Parse(t, "OnlyFromBundle", m.OnlyFromBundle())
			for function, script := range map[string]string{"packages": m.List(), "uninstall": m.Uninstall(), "download": m.Download()} {
				if out, said, _ := shelltest.Run(t, script+"command -v "+function); out != function+"\n" {
					t.Errorf("the function %s is not defined: %s%s", function, out, said)
				}
			}

			label, query := m.Query()
			out, said, _ := shelltest.Run(t, "packages=nginx\nhas() { false; }\nanswer() { echo \"$1,$2,$3\"; }\n"+query)
			if out != label+",ok,\n" || labels[label] {
				t.Errorf("Query needs its own label, and an empty answer on hosts with another manager: %s%s", out, said)
			}
			labels[label] = true

			_, said, err := shelltest.Run(t, "kinstall_run=run\n"+m.Install(names, nil, nil))
			if err == nil {
				t.Fatal("Install succeeds without the package manager")
			}
			failed := &ssh.ExitError{ExitCode: 1, Stderr: []byte(said)}
			for _, name := range names {
				if err := Explain(name, "install", failed); err == nil || !strings.Contains(said, packageMark+name+"\n") {
					t.Errorf("Install does not report the failure of %s:\n%s", name, said)
				}
			}
			if err := Explain("socat", "install", failed); err != nil {
				t.Errorf("another package is blamed: %v", err)
			}
			if causes, source := m.failures(); len(causes) == 0 || source == nil {
				t.Error("no failure is explained")
			}
		})
	}
}
