package e2e

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/e2e/lab"
)

// newcomer is a virtual machine that is set up like a contributor's computer: Debian 13 with
// cgroup v2, swap and AppArmor, a user with sudo, and neither Go nor the lab's programs.
type newcomer struct{ *world }

// TestNewcomer follows the README on that computer. An emulated processor would compile for hours,
// so the test brings the built programs and the lab's caches, and skips make's target "build".
func TestNewcomer(t *testing.T) {
	partOf(t, "newcomer")
	n := bootNewcomer(t)
	const (
		sudoMake = "sudo make -o build LAB_INVENTORY=inventories/one.hcl "
		inside   = "sudo bin/lab ssh shaolin "
		bootID   = inside + "cat /proc/sys/kernel/random/boot_id"
	)
	var before []string
	tell(t, []chapter{
		{"the computer has cgroup v2, swap, Docker's FORWARD policy, and no Go", func(t *testing.T) {
			n.expect(t, "stat -f -c %T /sys/fs/cgroup; sudo swapon --noheadings --show=NAME; sudo sh -c 'command -v go systemd-nspawn || echo none'", "cgroup2fs\n/dev/vda2\nnone")
			// A module adds sysctls, and the lab leaves its modules loaded.
			n.do(t, "sudo iptables -P FORWARD DROP; sudo modprobe -a nf_conntrack bridge")
			before = n.state(t)
		}},
		{"without root, make test-lab first reports what is missing", func(t *testing.T) {
			said := n.do(t, "! make test-lab 2>&1")
			for _, want := range []string{"without root, the tests that boot lab machines can't run", "(package systemd-container)", "(package chromium)", "Go 1.21 or later is not installed"} {
				if !strings.Contains(said, want) {
					t.Errorf("make test-lab does not say %q:\n%s", want, said)
				}
			}
		}},
		{"a lab machine boots, and sees no swap", func(t *testing.T) {
			n.do(t, "sudo bin/lab up inventories/one.hcl")
			n.expect(t, inside+"'systemctl is-system-running --wait; swapon --noheadings; swapoff -a; stat -f -c %T /sys/fs/cgroup'", "running\ncgroup2fs")
			// An emulated processor is several times slower at AES. This applies from the next boot.
			n.do(t, inside+"'echo Ciphers chacha20-poly1305@openssh.com >/etc/ssh/sshd_config.d/emulated.conf'")
		}},
		{"it reboots and loses power", func(t *testing.T) {
			n.do(t, inside+"'echo kept >/root/file'")
			for _, command := range []string{
				inside + "systemctl reboot || true", // the connection may break
				"sudo bin/lab reboot shaolin",
				"sudo bin/lab stop shaolin; sudo bin/lab start shaolin",
			} {
				id := n.do(t, bootID)
				if said := n.do(t, "{ "+command+"; } 2>&1"); strings.Contains(said, "did not shut down") {
					t.Errorf("%s: %s", command, said)
				}
				eventually(t, vmWait, "a new boot after "+command, func() string {
					if now := n.do(t, bootID+" || true"); now == "" || now == id {
						return "the boot ID is " + now
					}
					return ""
				})
			}
			n.expect(t, inside+"cat /root/file", "kept")
		}},
		{"make lab installs Go, and gets as far as a ready API server", func(t *testing.T) {
			// These objects wait until the API server is ready. Under emulation, the kubelet may
			// restart a slow API server afterwards, so the test ends the apply there.
			const ready = "access rules: done"
			said := n.do(t, sudoMake+"lab 2>&1 | { sed '/"+ready+"/q'; sudo pkill -KILL -x kinstall || true; }")
			t.Log(said)
			if !strings.Contains(said, ready) {
				t.Fatal("apply has created no object through the API")
			}
		}},
		{"the cluster's kernel parameters do not reach the computer", func(t *testing.T) {
			const read = "sysctl -n kernel.panic kernel.panic_on_oops vm.overcommit_memory"
			n.expect(t, inside+read, "10\n1\n1")
			n.expect(t, "sudo "+read, "0\n0\n0")
		}},
		{"make lab-down leaves the computer as it was", func(t *testing.T) {
			n.do(t, sudoMake+"lab-down")
			if diff := cmp.Diff(before, n.state(t)); diff != "" {
				t.Errorf("the computer (-before +after):\n%s", diff)
			}
			n.do(t, "sudo apt-get -qq update")
		}},
		{"installing sshd starts and enables no service", func(t *testing.T) {
			// This connection outlives the server. No later one can be opened.
			n.expect(t, `sudo sh -ec 'dpkg --purge openssh-server; e2e/lab/install.sh sshd; test -x /usr/sbin/sshd' >&2
				systemctl is-enabled ssh.service ssh.socket sshd-unix-local.socket || true
				sudo ss -Hltn sport = 22; ls /etc/rc2.d | grep '^S..ssh' || true`, "disabled\ndisabled\nmasked")
		}},
	})
}

// do runs a script in the checkout, as the user with sudo.
func (n newcomer) do(t *testing.T, script string) string {
	t.Helper()
	return n.ssh(t, "operator@laptop", "set -e; cd kinstall; "+script)
}

func (n newcomer) expect(t *testing.T, script, want string) {
	t.Helper()
	if got := n.do(t, script); got != want {
		t.Errorf("%s: got %q, want %q", script, got, want)
	}
}

// state returns the lines of testdata/newcomer-state.sh.
func (n newcomer) state(t *testing.T) []string {
	t.Helper()
	lines := strings.Split(n.do(t, "sudo sh e2e/testdata/newcomer-state.sh"), "\n")
	slices.Sort(lines)
	return lines
}

// bootNewcomer boots the computer, with a checkout in the user's home directory and the lab's
// caches in root's.
func bootNewcomer(t *testing.T) newcomer {
	t.Helper()
	const release = "trixie-vm-newcomer"
	n := newcomer{newEmptyWorld(t, "e2e-newcomer")}
	n.lab.VMFiles = t.TempDir()
	n.write(t, oneMachineInventory())
	stage := exec.CommandContext(t.Context(), "sh", append([]string{"testdata/newcomer-files.sh"}, n.cachedPieces()...)...)
	stage.Env = append(os.Environ(), "TO="+n.lab.VMFiles, "KINSTALL="+n.kinstall, "INVENTORY="+n.inventory)
	for variable, release := range map[string]string{"COMPUTER": release, "MACHINE": "bookworm"} {
		root, err := n.lab.RootDir(t.Context(), release)
		if err != nil {
			t.Fatal(err)
		}
		stage.Env = append(stage.Env, variable+"="+root)
	}
	if out, err := stage.CombinedOutput(); err != nil {
		t.Fatalf("collect the computer's files: %v\n%s", err, out)
	}
	if err := n.lab.Up(t.Context(), []lab.Machine{{Name: "laptop", Address: netip.MustParseAddr("10.94.0.11"), Release: release}}); err != nil {
		t.Fatal(err)
	}
	n.ssh(t, "laptop", "sh -e .cache/restore-times && sysctl -qw kernel.panic=0") // Debian's default
	return n
}

// cachedPieces lists the cache directories of the components of a basic cluster.
func (n newcomer) cachedPieces() []string {
	pieces := must(filepath.Glob(filepath.Join(n.mirror.Dir, "../components/pieces/*")))
	return slices.DeleteFunc(pieces, func(piece string) bool {
		return !slices.ContainsFunc(n.mirror.Files, func(f components.File) bool {
			cached, err := os.Stat(filepath.Join(piece, "files", f.Path))
			return err == nil && os.SameFile(cached, must(os.Stat(filepath.Join(n.mirror.Dir, f.Path))))
		})
	})
}

// oneMachineInventory returns the inventory of "make lab" with only its first machine, and with
// timeouts for an emulated processor.
func oneMachineInventory() string {
	text, _, _ := strings.Cut(string(must(os.ReadFile("../inventories/lab.hcl"))), `host "wudang"`)
	text = strings.NewReplacer(
		`["emei"]`, `["shaolin"]`,
		`cluster "wuxia" {`, "cluster \"wuxia\" {\n  timeout_factor = 10",
		"ssh {", "ssh {\n  timeout = \"60s\"",
		`"control-plane"]`, "\"control-plane\"]\n  taints = []",
	).Replace(text)
	for _, block := range []string{"controller_manager", "scheduler"} {
		text += block + " {\n  args = { leader-elect-lease-duration = \"300s\", leader-elect-renew-deadline = \"240s\" }\n}\n"
	}
	return text
}
