package ssh_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/provision/ssh"
)

func keygen(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("ssh-keygen", append([]string{"-q"}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("ssh-keygen: %v: %s", err, out)
	}
}

// configured completes a target from the lines of its Host block.
func configured(t *testing.T, target ssh.Target, lines string) ssh.Target {
	t.Helper()
	config, err := ssh.ReadConfig(write(t, "Host emei\n"+lines+"\n"))
	if err != nil {
		t.Fatal(err)
	}
	return config.Complete(target, ssh.Open{Bastion: true}, "emei")
}

func TestOpenSSHUserCertificates(t *testing.T) {
	needLab(t)
	dir := t.TempDir()
	ca, key := filepath.Join(dir, "ca"), filepath.Join(dir, "key")
	keygen(t, "-t", "ed25519", "-N", "", "-f", ca)
	keygen(t, "-t", "rsa", "-N", "", "-f", key)
	target, _ := startSSHD(t, "TrustedUserCAKeys "+ca+".pub")
	target.KeyFiles = []string{key}
	if _, err := newDialer(t, ssh.Options{}).Dial(t.Context(), target); err == nil {
		t.Fatal("the key is accepted without a certificate")
	}
	keygen(t, "-s", ca, "-I", "test", "-n", target.User, key+".pub")
	mustRun(t, dial(t, target), "true")

	if err := os.Rename(key+"-cert.pub", filepath.Join(dir, "elsewhere")); err != nil {
		t.Fatal(err)
	}
	mustRun(t, dial(t, configured(t, target, "CertificateFile "+dir+"/elsewhere")), "true")
}

func TestOpenSSHProxyCommand(t *testing.T) {
	needLab(t)
	target, _ := startSSHD(t)
	pid := filepath.Join(t.TempDir(), "pid")
	c := dial(t, configured(t, target, fmt.Sprintf(`ProxyCommand echo $$ >%s; exec ssh -F none -i %s -o UserKnownHostsFile=%s -p %%p -W %%h:%%p %%r@%%h`, pid, target.KeyFiles[0], target.KnownHosts)))
	if got := mustRun(t, c, "echo hello"); strings.TrimSpace(got) != "hello" {
		t.Errorf("through the proxy: %q", got)
	}
	c.Close()
	waitEnd(t, strings.TrimSpace(waitFile(t, pid)))

	_, err := newDialer(t, ssh.Options{}).Dial(t.Context(), configured(t, target, "ProxyCommand echo not logged in >&2; exit 1"))
	if err == nil || !strings.Contains(err.Error(), "ProxyCommand: not logged in") {
		t.Errorf("a failing proxy: %v", err)
	}
	_, err = newDialer(t, ssh.Options{}).Dial(t.Context(), configured(t, target, "ProxyCommand false"))
	if err == nil || !strings.Contains(err.Error(), "ProxyCommand: exit status 1") {
		t.Errorf("a proxy that fails without output: %v", err)
	}
}

// A fallback that differs only in the shell helps if the command fails, but not if the login does.
func TestFallbackWithAnotherShell(t *testing.T) {
	target, _ := startSSHD(t)
	runs := filepath.Join(t.TempDir(), "runs")
	target.ProxyCommand = fmt.Sprintf(`echo >>%s; exec ssh -F none -i %s -o UserKnownHostsFile=%s -p %%p -W %%h:%%p %%r@%%h`, runs, target.KeyFiles[0], target.KnownHosts)
	d, preferred := newDialer(t, ssh.Options{}), target
	preferred.ProxyShell = "/no/such/shell"
	login, err := d.DialFirst(t.Context(), preferred, target)
	if err != nil {
		t.Fatal(err)
	}
	login.Client.Close()

	target.KeyFiles = []string{newKeyFile(t)}
	preferred = target
	preferred.ProxyShell = "sh"
	_, err = d.DialFirst(t.Context(), preferred, target)
	if log, _ := os.ReadFile(runs); err == nil || len(log) != 2 {
		t.Errorf("the command ran %d times for two logins: %v", len(log), err)
	}
}
