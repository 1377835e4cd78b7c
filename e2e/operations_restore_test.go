package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// recoveryCommands returns the kinstall and kubectl commands in docs/guides/disaster-recovery.md.
func recoveryCommands(t *testing.T) []string {
	t.Helper()
	page, err := os.ReadFile("../docs/guides/disaster-recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	var commands []string
	for _, match := range regexp.MustCompile(`(?m)^ *((?:kinstall|kubectl) .*)$`).FindAllStringSubmatch(recoveryCodeBlocks(string(page)), -1) {
		commands = append(commands, match[1])
	}
	return commands
}

func recoveryCodeBlocks(page string) string {
	var code strings.Builder
	for i, part := range strings.Split(page, "```") {
		if i%2 == 1 {
			code.WriteString(part)
		}
	}
	return code.String()
}

// TestDisasterRecoveryCommandsAreTested checks that the tests use every command of
// docs/guides/disaster-recovery.md. It needs no lab.
func TestDisasterRecoveryCommandsAreTested(t *testing.T) {
	files, err := filepath.Glob("*_test.go")
	if err != nil {
		t.Fatal(err)
	}
	var tested []string
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile("w\\.recoveryStep\\(t, [0-9], `(.+)`\\)").FindAllSubmatch(source, -1) {
			tested = append(tested, string(match[1]))
		}
	}
	documented := recoveryCommands(t)
	for _, command := range documented {
		if !slices.Contains(tested, command) {
			t.Errorf("no test runs %q", command)
		}
	}
	for _, command := range tested {
		if !slices.Contains(documented, command) {
			t.Errorf("docs/guides/disaster-recovery.md does not have %q", command)
		}
	}
}

// newRecoveryWorld is like newWorld, but names the inventory lab.hcl, so that the commands of
// docs/guides/disaster-recovery.md run unchanged. It also writes a passphrase file for backups.
func newRecoveryWorld(t *testing.T, name, story string) *world {
	t.Helper()
	w := newWorld(t, name, kubernetes(story)...)
	renamed := filepath.Join(w.dir, "lab.hcl")
	if err := os.Rename(w.inventory, renamed); err != nil {
		t.Fatal(err)
	}
	w.inventory = renamed
	w.put(t, "passphrase", []byte("correct horse battery staple\n"), 0o600)
	return w
}

// recoveryStep runs a command from docs/guides/disaster-recovery.md and checks its exit code. It
// adds only the flags that answer prompts, as the page recommends for scripts.
func (w *world) recoveryStep(t *testing.T, code int, command string) result {
	t.Helper()
	if !slices.Contains(recoveryCommands(t), command) {
		t.Fatalf("docs/guides/disaster-recovery.md does not have %q", command)
	}
	args := strings.Fields(strings.ReplaceAll(command, "'", ""))
	if args[1] == "backup" || args[1] == "restore" {
		args = append(args, "-archive-passphrase-file", "passphrase")
	}
	if args[1] == "apply" || args[1] == "restore" && !slices.Contains(args, "-out") {
		args = append(args, "-yes")
	}
	run := w.run
	if args[0] == "kubectl" {
		run = w.kubectl
	}
	r := run(t, args[1:]...)
	t.Logf("%s: %s", command, r.elapsed.Round(100*time.Millisecond))
	if r.code != code {
		t.Fatalf("%s: %s", command, r)
	}
	return r
}

const recoverySnapshot = "etcd-20270102T030405Z-r51234.db"

// recoveryInstall installs a single node with a Secret. It then takes both a kinstall backup and a
// plain etcd snapshot.
func (w *world) recoveryInstall(t *testing.T) {
	t.Helper()
	t.Logf("installed in %s", w.apply(t).elapsed.Round(time.Second))
	w.create(t, `{apiVersion: v1, kind: Secret, metadata: {name: before}, stringData: {a: b}}
---
{apiVersion: v1, kind: Secret, type: kubernetes.io/service-account-token, metadata: {name: deployer, annotations: {kubernetes.io/service-account.name: default}}}`)
	w.recoveryToken(t, "")
	w.recoveryStep(t, 0, `kinstall backup lab.hcl -out wuxia.backup`)
	snapshot, err := w.lab.SSH(t.Context(), "taishan", `systemctl start kinstall-backup && systemctl start kinstall-backup && cat "$(ls /var/lib/etcd-backups/*.db | tail -1)"`).Output() // start twice: the first call may only wait for a run that the timer started
	if err != nil {
		t.Fatal(err)
	}
	w.put(t, recoverySnapshot, snapshot, 0o600)
	w.mustKubectl(t, "create", "secret", "generic", "after")
}

// recoveryToken waits until the Secret "deployer" has a token other than the given one.
func (w *world) recoveryToken(t *testing.T, old string) (token string) {
	t.Helper()
	eventually(t, time.Minute, "the token is issued", func() string {
		if token = w.mustKubectl(t, "get", "secret", "deployer", "-o", "go-template={{with .data}}{{with .token}}{{base64decode .}}{{end}}{{end}}"); token == "" || token == old {
			return "no new token"
		}
		return ""
	})
	return token
}

// recoveryWorked checks that the backup's Secrets exist and that the plan is empty.
func (w *world) recoveryWorked(t *testing.T) {
	t.Helper()
	if got := w.mustKubectl(t, "get", "secrets", "-o", "name"); got != "secret/before\nsecret/deployer" {
		t.Errorf("Secrets: %q", got)
	}
	w.mustKubectl(t, "rollout", "status", "-n", "kube-system", "deployment/coredns", "--timeout=90s", "--request-timeout=0")
	w.settles(t, time.Minute, "after the restore")
}

// recoveryRefused expects that a restore is refused, and that etcd keeps running.
func (w *world) recoveryRefused(t *testing.T, message string) {
	t.Helper()
	const process = "systemctl show -p MainPID etcd"
	before := w.ssh(t, "taishan", process)
	r := w.recoveryStep(t, 1, `kinstall restore lab.hcl etcd-20270102T030405Z-r51234.db`)
	recoverySays(t, r, message)
	if after := w.ssh(t, "taishan", process); after != before {
		t.Errorf("etcd was restarted: %s, then %s", before, after)
	}
}

// recoverySays checks that the output contains message, ignoring line wrapping.
func recoverySays(t *testing.T, r result, message string) {
	t.Helper()
	if !strings.Contains(strings.Join(strings.Fields(r.stdout+r.stderr), " "), message) {
		t.Errorf("the output lacks %q: %s", message, r)
	}
}

func TestOperationsRestoreEncryptionKey(t *testing.T) {
	partOf(t, "operations")
	w := newRecoveryWorld(t, "e2e-restore-key", "single")
	const etcdctl = "etcdctl --cacert /etc/kubernetes/pki/etcd/ca.crt --cert /etc/kubernetes/pki/apiserver-etcd-client.crt --key /etc/kubernetes/pki/apiserver-etcd-client.key"
	block := func(key string) string { return fmt.Sprintf("encryption {\n  key = %q\n}\n", key) }
	keyFile := filepath.Join(w.dir, "pki", "encryption-one.key")
	tell(t, []chapter{
		{"a backup under the first key", func(t *testing.T) {
			w.edit(t, "dns {", block("one")+"dns {")
			w.recoveryInstall(t)
			w.ssh(t, "taishan", etcdctl+" get /registry/secrets/default/before --print-value-only | head -c -1 >/root/under-one")
		}},
		{"the key is changed", func(t *testing.T) {
			w.edit(t, block("one"), block("two"))
			w.apply(t)
		}},
		{"a restore without the first key is refused", func(t *testing.T) {
			w.put(t, "pki/encryption-one.key", []byte(strings.Repeat("A", 43)+"=\n"), 0o600)
			w.recoveryRefused(t, `the encryption key "one" is not the one that the cluster uses`)
			if err := os.Remove(keyFile); err != nil {
				t.Fatal(err)
			}
			w.recoveryRefused(t, `the encryption key "one" is missing`)
			w.mustRun(t, "recover", w.inventory)
			w.edit(t, block("two"), "# no encryption\n")
			w.recoveryRefused(t, "the inventory has no encryption block")
			w.edit(t, "# no encryption\n", block("two"))
		}},
		{"a restore re-encrypts the Secrets", func(t *testing.T) {
			r := w.recoveryStep(t, 0, `kinstall restore lab.hcl wuxia.backup`)
			if text := statusOneLine(r); strings.Contains(text, "not checked") || strings.Contains(text, "stay invalid") {
				t.Errorf("a false alarm: %s", r)
			}
			w.recoveryWorked(t)
			if keys := w.ssh(t, "taishan", etcdctl+" get --prefix /registry/secrets/ | grep -ao 'k8s:enc:secretbox:v1:[a-z]*' | sort -u"); keys != "k8s:enc:secretbox:v1:two" {
				t.Errorf("Secrets are stored under %q", keys)
			}
		}},
		{"a plan finds a Secret that the API server can't read", func(t *testing.T) {
			w.ssh(t, "taishan", etcdctl+" put /registry/secrets/default/before </root/under-one")
			r := w.run(t, "plan", "-detailed-exitcode", w.inventory)
			if r.code != 2 {
				t.Errorf("no changes are planned: %s", r)
			}
			recoverySays(t, r, "stored objects can't be read without these keys")
		}},
		{"an apply repairs it", func(t *testing.T) {
			w.apply(t)
			w.recoveryWorked(t)
		}},
	})
}

func TestOperationsRestoreRotation(t *testing.T) {
	partOf(t, "operations")
	w := newRecoveryWorld(t, "e2e-restore-rotation", "single")
	restoreAfter := func(t *testing.T, ca, risk string) {
		t.Helper()
		t.Logf("rotated in %s", w.mustRun(t, "rotate", "-yes", w.inventory, ca).elapsed.Round(time.Second))
		w.kubeconfig = ""
		const digests = "cd /etc/kubernetes/pki && sha256sum ca.crt ca.key sa.pub sa.key"
		current := w.ssh(t, "taishan", digests)
		recoverySays(t, w.recoveryStep(t, 0, `kinstall restore lab.hcl wuxia.backup`), risk)
		if after := w.ssh(t, "taishan", digests); after != current {
			t.Errorf("the restore changed keys on the host:\n%s\n%s", current, after)
		}
		w.recoveryWorked(t)
	}
	tell(t, []chapter{
		{"a backup", w.recoveryInstall},
		{"the CA is rotated", func(t *testing.T) {
			restoreAfter(t, "kubernetes", "the hosts keep the current CA")
		}},
		{"the service account key is rotated", func(t *testing.T) {
			restoreAfter(t, "service-account", "stay invalid: default/deployer")
			old := w.recoveryToken(t, "")
			w.recoveryStep(t, 0, `kubectl patch secret -n default deployer -p '{"data":{"token":null}}'`)
			w.recoveryToken(t, old)
		}},
	})
}

func TestOperationsRestoreOtherCluster(t *testing.T) {
	partOf(t, "operations")
	w := newRecoveryWorld(t, "e2e-restore-other", "single")
	tell(t, []chapter{
		{"a snapshot of one cluster", w.recoveryInstall},
		{"another cluster refuses it", func(t *testing.T) {
			if err := errors.Join(w.lab.Stop(t.Context(), "taishan"), w.lab.Down(t.Context()), os.RemoveAll(filepath.Join(w.dir, "pki")), w.lab.Up(t.Context(), w.machines(t))); err != nil {
				t.Fatal(err)
			}
			w.kubeconfig = ""
			w.apply(t)
			w.recoveryRefused(t, "the backup is from another cluster")
		}},
		{"unless it is allowed", func(t *testing.T) {
			r := w.recoveryStep(t, 0, `kinstall restore lab.hcl etcd-20270102T030405Z-r51234.db -allow-other-cluster`)
			recoverySays(t, r, "stay invalid: default/deployer")
			w.recoveryWorked(t)
			old := w.recoveryToken(t, "")
			w.recoveryStep(t, 0, `kubectl patch secret -n default deployer -p '{"data":{"token":null}}'`)
			w.recoveryToken(t, old)
		}},
	})
}

func TestOperationsRestoreUpgrade(t *testing.T) {
	partOf(t, "operations")
	buildPrevious(t)
	w := newRecoveryWorld(t, "e2e-restore-upgrade", "single")
	w.edit(t, components.Default().Kubernetes, components.PreviousKubernetes)
	etcd := w.pinPreviousEtcd(t)
	w.recoveryInstall(t)
	w.edit(t, etcd, "") // remove the pinned version, so that etcd is upgraded too
	w.edit(t, components.PreviousKubernetes, components.Default().Kubernetes)
	w.apply(t)
	recoverySays(t, w.recoveryStep(t, 0, `kinstall restore lab.hcl wuxia.backup`), "the backup is from before the upgrade")
	w.recoveryWorked(t)
}

// recoveryRenumber changes a machine's IP address, as its administrator would, and then runs a
// command on the machine. It also updates the address in the inventory and in the lab's SSH files.
func (w *world) recoveryRenumber(t *testing.T, host, old, address, then string) {
	t.Helper()
	script := fmt.Sprintf(`set -e
route=$(ip route show default)
length=$(ip -o -4 addr show dev eth0 | sed -n 's|.* inet %[1]s/\([0-9]*\) .*|\1|p')
ip addr del %[1]s/$length dev eth0
ip addr add %[2]s/$length dev eth0
ip route add $route
%[3]s
touch /run/renumbered
`, old, address, then)
	w.upload(t, host, "/root/renumber.sh", []byte(script))
	// Run the script in the background after this SSH session has ended, because changing the
	// address would break the session.
	w.ssh(t, host, `systemd-run -q sh -c "while kill -0 $PPID; do sleep 0.1; done; sh /root/renumber.sh"`)
	w.edit(t, `"`+old+`"`, `"`+address+`"`)
	for _, name := range []string{"known_hosts", "ssh_config"} {
		path := filepath.Join(w.lab.OperatorDir(), name)
		content, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, []byte(strings.ReplaceAll(string(content), old, address)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, time.Minute, host+" has its new address", func() string {
		if out, err := w.lab.SSH(t.Context(), host, "test -e /run/renumbered").CombinedOutput(); err != nil {
			return fmt.Sprintf("%v: %s", err, out)
		}
		return ""
	})
}

func TestOperationsMove(t *testing.T) {
	partOf(t, "operations")
	const restart = "systemctl restart --no-block etcd"
	moved := func(t *testing.T, w *world, addresses string) {
		t.Helper()
		w.unchanged(t)
		w.recoveryStep(t, 0, `kinstall kubeconfig lab.hcl -force -out kubeconfig`)
		w.kubeconfig = filepath.Join(w.dir, "kubeconfig")
		w.mustKubectl(t, "get", "configmap", "written-last")
		if got := w.mustKubectl(t, "get", "nodes", "-o", `jsonpath={.items[*].status.addresses[?(@.type=="InternalIP")].address}`); got != addresses {
			t.Errorf("the nodes have the addresses %q, want %q", got, addresses)
		}
		w.recoveryStep(t, 0, `kinstall status lab.hcl`)
	}
	t.Run("three nodes", func(t *testing.T) {
		w := newRecoveryWorld(t, "e2e-move", "move")
		t.Logf("installed in %s", w.apply(t).elapsed.Round(time.Second))
		// Make the etcd members differ. shaolin is stopped, so it misses the last write. emei's
		// etcd is not restarted after its address changes.
		w.ssh(t, "shaolin", "systemctl stop etcd")
		eventually(t, time.Minute, "the last write", func() string {
			if r := w.kubectl(t, "create", "configmap", "written-last"); r.code != 0 && !strings.Contains(r.stderr, "already exists") {
				return r.String()
			}
			return ""
		})
		w.recoveryRenumber(t, "shaolin", "10.88.0.11", "10.88.0.21", restart)
		w.recoveryRenumber(t, "wudang", "10.88.0.12", "10.88.0.22", restart)
		w.recoveryRenumber(t, "emei", "10.88.0.13", "10.88.0.23", "")
		w.recoveryRenumber(t, "huashan", "10.88.0.14", "10.88.0.24", "")
		recoverySays(t, w.recoveryStep(t, 1, `kinstall plan lab.hcl`), "lab.hcl -from shaolin,wudang,emei")
		t.Log(w.recoveryStep(t, 0, `kinstall restore lab.hcl -from shaolin,wudang,emei`).stderr)
		moved(t, w, "10.88.0.23 10.88.0.24 10.88.0.21 10.88.0.22")
	})
	t.Run("one node", func(t *testing.T) {
		w := newRecoveryWorld(t, "e2e-move", "single")
		w.apply(t)
		w.mustKubectl(t, "create", "configmap", "written-last")
		w.recoveryRenumber(t, "taishan", "10.89.0.11", "10.89.0.21", restart)
		recoverySays(t, w.recoveryStep(t, 1, `kinstall plan lab.hcl`), "lab.hcl -from taishan")
		w.mustRun(t, "restore", "lab.hcl", "-from", "taishan", "-yes", "-clear")
		moved(t, w, "10.89.0.21")
	})
}
