package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestStateSSH installs a machine with a realistic SSH setup:
//   - a separate management address
//   - a user whose sudo needs a password
//   - two jump hosts that are listed only in ~/.ssh/config
//   - a name that differs from the name in the host block
//
// The test hardens the machine's sshd before and after the installation.
func TestStateSSH(t *testing.T) {
	partOf(t, "states")
	w := newWorld(t, "e2e-ssh", append(kubernetes("single"), "testdata/gates.hcl")...)
	gates, err := os.ReadFile("testdata/gates.hcl")
	if err != nil {
		t.Fatal(err)
	}
	w.edit(t, string(gates), "") // the jump hosts are not part of the cluster
	s := &sshState{world: w, home: t.TempDir()}
	for _, part := range []struct {
		name string
		test func(*testing.T)
	}{
		{"no forwarding, few sessions", s.hardened},
		{"another address, two hops, a password for sudo, another name", s.install},
		{"the address in the inventory", s.address},
		{"no forwarding on a running cluster", s.hardenedLater},
	} {
		if !t.Run(part.name, part.test) {
			return // stop, because each subtest depends on the previous one
		}
	}
}

type sshState struct {
	*world
	home string // the home directory with the test's SSH configuration
}

const sudoPassword = "a word for sudo"

// The method "as" runs kinstall with the test's own SSH configuration.
func (s *sshState) as(t *testing.T, args ...string) result {
	t.Helper()
	return s.exec(t, append([]string{"env", "HOME=" + s.home, "SSH_AUTH_SOCK=", s.kinstall}, args...)...)
}

// The method root runs a command as the root user, over SSH to the machine's management address and
// port.
func (s *sshState) root(t *testing.T, command string) string {
	t.Helper()
	r := s.exec(t, "ssh", "-F", "none", "-i", filepath.Join(s.lab.OperatorDir(), "id_ed25519"), "-p", "2222",
		"-o", "UserKnownHostsFile="+filepath.Join(s.home, ".ssh", "known_hosts"), "root@10.89.0.111", command)
	if r.code != 0 {
		t.Fatalf("%s: %s", command, r)
	}
	return strings.TrimSpace(r.stdout)
}

var fixCommand = regexp.MustCompile(`(?m)^ *(sed -i .* && systemctl reload ssh)$`)

// reloadingSSHD wraps a command that reloads sshd. sshd refuses connections for a moment, so the
// result waits until sshd listens on new sockets.
func reloadingSSHD(command string) string {
	return `sockets() { ss -Hltnep | grep sshd | grep -o 'ino:[0-9]*'; }; old=$(sockets); ` + command +
		` && for _ in $(seq 100); do if sockets | grep -qvxF "$old"; then break; fi; sleep 0.1; done`
}

func (s *sshState) hardened(t *testing.T) {
	s.ssh(t, "taishan", reloadingSSHD("printf 'AllowTcpForwarding no\nMaxSessions 2\n' >/etc/ssh/sshd_config.d/hardening.conf; systemctl reload ssh"))
	r := s.run(t, "plan", "-no-pager", s.inventory)
	fails(t, r, 1, "AllowTcpForwarding no", "MaxSessions 2", "/etc/ssh/sshd_config.d/hardening.conf:2")
	for _, command := range fixCommand.FindAllStringSubmatch(r.stdout, -1) {
		s.ssh(t, "taishan", reloadingSSHD(command[1]))
	}
	s.mustRun(t, "plan", "-no-pager", s.inventory)
}

func (s *sshState) install(t *testing.T) {
	known := s.ssh(t, "taishan", "cat /etc/ssh/ssh_host_ed25519_key.pub")
	operator := s.lab.OperatorDir()
	lines, err := os.ReadFile(filepath.Join(operator, "known_hosts"))
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(s.home, ".ssh")
	password := filepath.Join(s.home, "password")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string]string{
		password:                          sudoPassword + "\n",
		filepath.Join(dir, "known_hosts"): string(lines) + "[10.89.0.111]:2222 " + known + "\n",
		filepath.Join(dir, "config"): fmt.Sprintf(`Host 10.89.0.11
  HostName 10.89.0.111
  Port 2222
  User operator
  ProxyJump root@gate1,gate2

Host gate?
  User root
Host gate1
  HostName 10.89.0.21
Host gate2
  HostName 10.89.0.22

Host *
  IdentityFile %s/id_ed25519
  IdentitiesOnly yes
  User nobody
`, operator),
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.edit(t, `  key_file    = "${var.lab}/id_ed25519"
  known_hosts = "${var.lab}/known_hosts"
`, "")
	s.edit(t, `host "taishan" {`, `host "taishan" {
  hostname = "K8SMST1"`)
	s.ssh(t, "taishan", `set -e
ip address add 10.89.0.111/24 dev eth0
id operator >/dev/null 2>&1 || useradd -m -s /bin/bash operator
mkdir -p ~operator/.ssh
cp ~/.ssh/authorized_keys ~operator/.ssh/
chown -R operator: ~operator/.ssh
echo 'operator:`+sudoPassword+`' | chpasswd
echo 'operator ALL=(ALL) ALL' >/etc/sudoers.d/operator
echo K8SMST1 >/etc/hostname
hostname K8SMST1
printf 'ListenAddress 10.89.0.111\nPort 2222\n' >/etc/ssh/sshd_config.d/management.conf
systemctl restart ssh`)

	fails(t, s.as(t, "plan", "-no-pager", s.inventory), 4, "sudo requires a password", "-ask-become-password")
	r := s.as(t, "apply", "-yes", "-become-password-file", password, s.inventory)
	fails(t, r, 0, "Apply complete")
	if strings.Contains(r.stdout+r.stderr, sudoPassword) {
		t.Error("the password is printed")
	}
	fails(t, s.as(t, "plan", "-detailed-exitcode", "-become-password-file", password, s.inventory), 0)
	if found := s.root(t, "grep -rlsF '"+sudoPassword+"' /etc /run /tmp /var/tmp /var/log /var/lib/kinstall /root /home || true"); found != "" {
		t.Errorf("the password is stored on the host: %s", found)
	}
	if subject := s.root(t, "openssl x509 -noout -subject -in /var/lib/kubelet/pki/kubelet-client-current.pem"); !strings.Contains(subject, "system:node:taishan") {
		t.Errorf("the kubelet's certificate is for %s", subject)
	}
}

func (s *sshState) address(t *testing.T) {
	s.edit(t, "  taints  = []", `  taints  = []

  ssh {
    address  = "10.89.0.111"
    port     = 2222
    key_file = "${var.lab}/id_ed25519"
  }`)
	if err := os.Remove(filepath.Join(s.home, ".ssh", "config")); err != nil {
		t.Fatal(err)
	}
	// The only change is the recorded SSH address.
	fails(t, s.as(t, "apply", "-yes", s.inventory), 0)
	fails(t, s.as(t, "plan", "-detailed-exitcode", s.inventory), 0)
	if state := s.root(t, "cat /var/lib/kinstall/state.json"); !strings.Contains(state, `"ssh_address": "10.89.0.111"`) {
		t.Error("the host would not be found again once it has left the inventory")
	}
}

func (s *sshState) hardenedLater(t *testing.T) {
	s.root(t, reloadingSSHD("echo 'AllowTcpForwarding no' >/etc/ssh/sshd_config.d/hardening.conf; systemctl reload ssh"))
	r := s.as(t, "apply", "-yes", s.inventory)
	fails(t, r, 1, "AllowTcpForwarding no", "systemctl reload ssh")
	if r.elapsed > time.Minute {
		t.Errorf("it took %s to be told", r.elapsed)
	}
}
