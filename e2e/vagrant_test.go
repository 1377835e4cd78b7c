package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory"
)

// TestVagrantfile checks that the Vagrantfile and its inventory describe the same machines. It
// boots no machine; TestVMVagrant does.
func TestVagrantfile(t *testing.T) {
	needPackages(t, "vagrant")
	script, err := filepath.Abs("testdata/vagrant/evaluate.rb")
	if err != nil {
		t.Fatal(err)
	}
	run := func(t *testing.T, dir string, env []string, argv ...string) ([]byte, error) {
		command := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		command.Dir, command.Env = dir, append(vagrantEnv(t), env...)
		var stderr bytes.Buffer
		command.Stderr = &stderr
		out, err := command.Output()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, &stderr)
		}
		return out, err
	}
	if _, err := run(t, vagrantProject(t, "3", "2"), nil, "vagrant", "validate", "--ignore-provider"); err != nil {
		t.Errorf("vagrant validate: %v", err)
	}

	const catalog = "https://vagrant.almalinux.org/almalinux/9"
	for _, tc := range []struct {
		controlPlane, workers         int
		provider, uname, architecture string
		env                           []string
		box, url                      string
	}{
		{3, 2, "libvirt", "x86_64", "amd64", nil, "almalinux/9", catalog},
		{1, 0, "virtualbox", "aarch64", "arm64", []string{"KINSTALL_BOX=mine"}, "mine", ""},
		{1, 1, "libvirt", "aarch64", "arm64", []string{"KINSTALL_BOX=mine", "KINSTALL_BOX_URL=mine.json"}, "mine", "mine.json"},
		{5, 11, "virtualbox", "x86_64", "amd64", []string{"KINSTALL_BOX=mine"}, "mine", ""},
	} {
		t.Run(fmt.Sprintf("%d+%d %s %s", tc.controlPlane, tc.workers, tc.provider, tc.architecture), func(t *testing.T) {
			dir := vagrantProject(t, fmt.Sprint(tc.controlPlane), fmt.Sprint(tc.workers))
			out, err := run(t, dir, tc.env, "ruby", script, tc.provider, tc.uname)
			if err != nil {
				t.Fatal(err)
			}
			var machines []struct{ Name, Address, Box, URL string }
			if err := json.Unmarshal(out, &machines); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for _, vars := range []map[string]string{nil, {"provider": tc.provider}} {
				inv, _, diags := inventory.Load(filepath.Join(dir, "inventory.hcl"), inventory.Options{Vars: vars, Availability: true})
				if len(diags) > 0 {
					t.Fatal(diags)
				}
				if want := tc.controlPlane + tc.workers; len(machines) != want || len(inv.Hosts) != want {
					t.Fatalf("%d machines and %d hosts, want %d", len(machines), len(inv.Hosts), want)
				}
				for _, m := range machines {
					if m.Box != tc.box || m.URL != tc.url {
						t.Errorf("%s has the box %q from %q", m.Name, m.Box, m.URL)
					}
					host, ok := inv.Host(m.Name)
					if !ok || host.Address.String() != m.Address || host.Architecture != tc.architecture {
						t.Fatalf("machine %+v, host %+v", m, host)
					}
					if tainted := len(host.Taints) > 0; tainted != (host.Has(inventory.RoleMaster) && tc.workers > 0) {
						t.Errorf("%s has the taints %v", m.Name, host.Taints)
					}
					if _, err := os.Stat(host.SSH.KeyFiles[0]); err != nil {
						t.Error(err)
					}
					if known, err := os.ReadFile(host.SSH.KnownHosts); string(known) != m.Address+" ssh-ed25519 KEY-OF-"+m.Name+"\n" {
						t.Errorf("%s has the host keys %q (%v)", m.Name, known, err)
					}
				}
			}
		})
	}

	t.Run("bad input", func(t *testing.T) {
		for _, tc := range []struct{ controlPlane, workers, env, want string }{
			{"2", "0", "", "machines.yaml: set control_plane"},
			{"1", "two", "", "machines.yaml: set control_plane"},
			{"1", "0", "KINSTALL_BOX_URL=mine.json", "Set KINSTALL_BOX"},
		} {
			_, err := run(t, vagrantProject(t, tc.controlPlane, tc.workers), strings.Fields(tc.env), "ruby", script, "libvirt", "x86_64")
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%+v: %v", tc, err)
			}
		}
	})

	t.Run("VirtualBox needs a Vagrant that selects the architecture", func(t *testing.T) {
		dir := vagrantProject(t, "1", "0")
		_, old := run(t, dir, nil, "ruby", "-rvagrant", "-e", `exit Vagrant.version?(">= 2.4")`)
		_, err := run(t, dir, nil, "ruby", script, "virtualbox", "aarch64")
		if (err != nil) != (old != nil) || err != nil && !strings.Contains(err.Error(), "needs Vagrant 2.4") {
			t.Errorf("older than 2.4: %t; result: %v", old != nil, err)
		}
	})
}

// vagrantProject copies the Vagrant example into a new directory, with the given numbers of
// machines.
func vagrantProject(t *testing.T, controlPlane, workers string) string {
	t.Helper()
	dir := t.TempDir()
	counts := strings.NewReplacer("control_plane: 3", "control_plane: "+controlPlane, "workers: 2", "workers: "+workers)
	for _, name := range []string{"Vagrantfile", "inventory.hcl", "machines.yaml"} {
		content, err := os.ReadFile(filepath.Join("../inventories/vagrant", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), []byte(counts.Replace(string(content))), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// vagrantEnv returns an environment without the user's settings and boxes, in which Vagrant does
// not check for updates.
func vagrantEnv(t *testing.T) []string {
	home := t.TempDir()
	return []string{"PATH=" + os.Getenv("PATH"), "LANG=C.UTF-8", "HOME=" + home, "VAGRANT_HOME=" + home, "VAGRANT_CHECKPOINT_DISABLE=1"}
}

// needPackages skips the test if one of the Debian packages is missing. With KINSTALL_E2E=required,
// it fails instead.
func needPackages(t *testing.T, packages ...string) {
	t.Helper()
	needLab(t)
	status, _ := exec.Command("dpkg-query", append([]string{"--show", "--showformat=${db:Status-Abbrev}"}, packages...)...).Output()
	if bytes.Count(status, []byte("ii")) == len(packages) {
		return
	}
	stop := t.Skipf
	if os.Getenv("KINSTALL_E2E") == "required" {
		stop = t.Fatalf
	}
	stop("needs the Debian packages %s, which the make target installs", strings.Join(packages, ", "))
}
