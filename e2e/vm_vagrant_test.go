package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/e2e/lab"
)

// TestVMVagrant follows docs/getting-started/vagrant.md with one machine, the real Vagrant and
// libvirt, and a Debian box that it builds.
func TestVMVagrant(t *testing.T) {
	partOf(t, "vm")
	v := newVagrantWorkstation(t)
	knownHosts := filepath.Join(v.dir, ".vagrant/machines/master-1/libvirt/known_hosts")
	var firstKeys []byte
	tell(t, []chapter{
		{"vagrant up", func(t *testing.T) {
			v.must(t, "vagrant", "up", "--provider=libvirt")
			var err error
			if firstKeys, err = os.ReadFile(knownHosts); err != nil {
				t.Fatal(err)
			}
		}},
		{"apply installs a cluster", func(t *testing.T) {
			v.must(t, v.kinstall, "apply", "-yes", "-kubeconfig", "kubeconfig", "inventory.hcl")
			nodes := v.must(t, v.kubectl, "--kubeconfig", "kubeconfig", "get", "nodes", "-o", "wide", "--no-headers")
			if !regexp.MustCompile(`^master-1 +Ready .* 192\.168\.56\.11 .*\n$`).MatchString(nodes) {
				t.Errorf("nodes:\n%s", nodes)
			}
			network := v.must(t, "vagrant", "ssh", "--no-tty", "-c", "ip route show default; getent hosts $(uname -n)")
			if !regexp.MustCompile(`^default via 192\.168\.121\.1 .*\n192\.168\.56\.11 +master-1`).MatchString(network) {
				t.Errorf("want the default route on the NAT interface, and the name on the private network:\n%s", network)
			}
		}},
		{"a recreated machine needs no cleanup", func(t *testing.T) {
			v.must(t, "vagrant", "destroy", "--force")
			v.must(t, "vagrant", "up", "--provider=libvirt")
			for _, kept := range []string{"pki", "inventory.lock.hcl"} {
				if _, err := os.Stat(filepath.Join(v.dir, kept)); err != nil {
					t.Error(err)
				}
			}
			if r := v.run(t, v.kinstall, "plan", "-detailed-exitcode", "inventory.hcl"); r.code != 2 {
				t.Errorf("want a plan with changes: %s", r)
			}
		}},
		{"the host key is verified", func(t *testing.T) {
			if err := os.WriteFile(knownHosts, firstKeys, 0o644); err != nil {
				t.Fatal(err)
			}
			if r := v.run(t, v.kinstall, "plan", "-var", "provider=libvirt", "inventory.hcl"); r.code == 0 || !strings.Contains(r.stdout+r.stderr, "HAS CHANGED") {
				t.Errorf("a plan with the key of the destroyed machine: %s", r)
			}
		}},
	})
}

// vagrantWorkstation is a copy of the Vagrant example, and a libvirtd in its own PID, mount and
// network namespaces. The network namespace has no route to the outside.
type vagrantWorkstation struct {
	dir               string
	kinstall, kubectl string
	pid               int // of the first process in the namespaces
	env               []string
}

func newVagrantWorkstation(t *testing.T) *vagrantWorkstation {
	t.Helper()
	l, err := lab.Open(lab.NameFor("e2e-vagrant", "."))
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Supported(); err != nil {
		if os.Getenv("KINSTALL_E2E") == "required" {
			t.Fatalf("the lab can't run here: %v", err)
		}
		t.Skipf("the lab can't run here: %v", err)
	}
	// The services of libvirt are in libvirt-daemon-system, which is not needed.
	needPackages(t, "dnsmasq-base", "iptables", "libvirt-daemon", "qemu-utils", "vagrant", "vagrant-libvirt")
	shared, err := prepared()
	if err != nil {
		t.Fatal(err)
	}
	l.Progress = os.Stderr
	root, err := l.RootDir(t.Context(), "trixie-vm")
	if err != nil {
		t.Fatal(err)
	}

	state, kvm := t.TempDir(), lab.HardwareVirtualization()
	env := vagrantEnv(t)
	build := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "testdata/vagrant/box.sh")
	build.Env = append(os.Environ(), "DIR="+state, "ROOT="+root, "PARAMETERS="+lab.QuickEmulation, fmt.Sprint("KVM=", kvm))
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the box: %v\n%s", err, out)
	}

	v := &vagrantWorkstation{
		dir:      vagrantProject(t, "1", "0"),
		kinstall: shared.kinstall,
		kubectl:  filepath.Join(shared.mirror.Dir, "dl.k8s.io/release/v"+components.Default().Kubernetes+"/bin/linux/amd64/kubectl"),
		env:      append(env, "KINSTALL_BOX="+filepath.Join(state, "debian.box"), "KINSTALL_VAR_mirror="+shared.mirror.Dir),
	}
	file, parts := filepath.Join(v.dir, "inventory.hcl"), []string{"testdata/examples.hcl", "testdata/vagrant/mirror.hcl"}
	if !kvm {
		parts = append(parts, "testdata/vagrant/emulated.hcl")
	}
	if err := os.WriteFile(file, overlay(t, file, parts...), 0o644); err != nil {
		t.Fatal(err)
	}
	v.pid = startLibvirtd(t, state)
	return v
}

// startLibvirtd starts libvirtd in new namespaces, and returns the PID of their first process. That
// process exits when its standard input is closed, which also happens if the test is killed.
func startLibvirtd(t *testing.T, state string) int {
	t.Helper()
	first := exec.Command("unshare", "--mount-proc", "sh", "testdata/vagrant/libvirtd.sh")
	first.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET}
	first.Env, first.Stderr = append(os.Environ(), "DIR="+state), os.Stderr
	stdin, err := first.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := first.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// The kernel ends all other processes of the PID namespace before Wait returns.
		if err := errors.Join(stdin.Close(), first.Wait()); err != nil {
			t.Errorf("libvirtd.sh: %v", err)
		}
		if t.Failed() {
			console, _ := os.ReadFile(filepath.Join(state, "console.log"))
			t.Logf("the machine's console:\n%s", console)
		}
	})
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatalf("libvirtd did not start: %v", err)
	}
	return first.Process.Pid
}

// run runs a program in the project's directory and in the namespaces of libvirtd.
func (v *vagrantWorkstation) run(t *testing.T, argv ...string) result {
	t.Helper()
	enter := []string{"--target", fmt.Sprint(v.pid), "--pid", "--mount", "--net", "env", "--chdir", v.dir}
	command := exec.CommandContext(t.Context(), "nsenter", append(enter, argv...)...)
	var stdout, stderr bytes.Buffer
	command.Env, command.Stdout, command.Stderr = v.env, &stdout, &stderr
	begin := time.Now()
	if err := command.Run(); command.ProcessState == nil {
		t.Fatal(err)
	}
	r := result{stdout: stdout.String(), stderr: stderr.String(), code: command.ProcessState.ExitCode(), elapsed: time.Since(begin)}
	t.Logf("%s %s: %s", filepath.Base(argv[0]), argv[1], r.elapsed.Round(time.Second))
	return r
}

// must is like run, but expects exit code 0 and returns standard output.
func (v *vagrantWorkstation) must(t *testing.T, argv ...string) string {
	t.Helper()
	r := v.run(t, argv...)
	if r.code != 0 {
		t.Fatalf("%s: %s", strings.Join(argv, " "), r)
	}
	return r.stdout
}
