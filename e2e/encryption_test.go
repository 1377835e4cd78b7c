package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// encryptionConfig is the path of the API servers' EncryptionConfiguration.
const encryptionConfig = "/etc/kubernetes/encryption/config.yaml"

// The constant treasure is the text that each of the test's Secrets contains.
const treasure = "open sesame"

// storedSecrets returns the raw values of all Secrets in etcd, by key.
func (w *world) storedSecrets(t *testing.T) map[string][]byte {
	t.Helper()
	const etcdctl = "etcdctl --cacert /etc/kubernetes/pki/etcd/ca.crt --cert /etc/kubernetes/pki/etcd/healthcheck-client.crt --key /etc/kubernetes/pki/etcd/healthcheck-client.key"
	var found struct {
		Kvs []struct{ Key, Value []byte }
	}
	if err := json.Unmarshal([]byte(w.ssh(t, "shaolin", etcdctl+" get --prefix /registry/secrets/ -w json")), &found); err != nil {
		t.Fatal(err)
	}
	values := map[string][]byte{}
	for _, kv := range found.Kvs {
		values[string(kv.Key)] = kv.Value
	}
	return values
}

// The method reader starts a client that reads Secrets through the load balancer, at most ten times
// per second. The returned function stops the client, and returns the number of reads and the
// failures.
func (w *world) reader(t *testing.T) func() (reads int, lost []string) {
	t.Helper()
	header := "Authorization: Bearer " + w.mustKubectl(t, "create", "token", "reader", "--duration", "2h")
	w.upload(t, "emei", "/root/reader/header", []byte(header))
	w.upload(t, "emei", "/root/reader/read.sh", []byte(`cd /root/reader
rm -f lost reads stop
i=0
while [ ! -e stop ]; do
	i=$((i + 1))
	if ! out=$(curl -sS --max-time 5 --cacert /etc/kubernetes/pki/ca.crt -H @header "https://kubernetes.default.svc:8443/api/v1/namespaces/default/secrets/cave-$((i % 20))" 2>&1); then
		echo "$(date +%T.%N) $out" >>lost
	elif ! echo "$out" | grep -q '"where": "b3BlbiBzZXNhbWU'; then
		echo "$(date +%T.%N) $out" | tr '\n' ' ' >>lost; echo >>lost
	fi
	echo $i >reads
	sleep 0.09
done
`))
	w.ssh(t, "emei", "systemctl reset-failed reader 2>/dev/null; systemd-run -q --unit reader sh /root/reader/read.sh")
	return func() (int, []string) {
		t.Helper()
		w.ssh(t, "emei", "touch /root/reader/stop; while systemctl is-active -q reader; do sleep 0.2; done")
		reads, err := strconv.Atoi(w.ssh(t, "emei", "cat /root/reader/reads"))
		if err != nil {
			t.Fatal(err)
		}
		var lost []string
		for line := range strings.Lines(w.ssh(t, "emei", "cat /root/reader/lost 2>/dev/null || true")) {
			lost = append(lost, strings.TrimSpace(line))
		}
		return reads, lost
	}
}

// TestEncryption tests encryption at rest on a running cluster. It enables encryption, rotates the
// key with an apply that is killed halfway and then resumed, and disables encryption. Meanwhile
// clients send ten requests per second.
func TestEncryption(t *testing.T) {
	partOf(t, "access")
	w := newWorld(t, "e2e-encryption", kubernetes("encryption")...)
	servers := []string{"shaolin", "wudang"}
	p := newAsker(t, w)
	secrets := 0
	hide := func(t *testing.T, n int) {
		t.Helper()
		var manifests strings.Builder
		for range n {
			fmt.Fprintf(&manifests, "---\n{apiVersion: v1, kind: Secret, metadata: {name: cave-%d}, stringData: {where: %s %d}}\n", secrets, treasure, secrets)
			secrets++
		}
		w.create(t, manifests.String())
	}
	// The function lie counts the Secrets in etcd. It returns how many stored values start with the
	// given encryption prefix, and how many do not. With the prefix "", the first number counts the
	// unencrypted Secrets.
	lie := func(t *testing.T, prefix string) (under, others int) {
		t.Helper()
		for key, value := range w.storedSecrets(t) {
			encrypted := bytes.HasPrefix(value, []byte("k8s:enc:"))
			switch {
			case prefix == "" && !encrypted, prefix != "" && bytes.HasPrefix(value, []byte(prefix)):
				under++
			default:
				others++
			}
			if legible := bytes.Contains(value, []byte(treasure)); legible && encrypted {
				t.Errorf("%s is encrypted and can be read: %q", key, value)
			}
		}
		return under, others
	}
	all := func(t *testing.T, prefix string) {
		t.Helper()
		under, others := lie(t, prefix)
		t.Logf("%d secrets lie in etcd under %q", under, prefix)
		if others > 0 || under < secrets {
			t.Errorf("%d secrets lie under %q, %d otherwise", under, prefix, others)
		}
		for i := range secrets {
			if got := w.mustKubectl(t, "get", "secret", fmt.Sprintf("cave-%d", i), "-o", "go-template={{.data.where | base64decode}}"); got != fmt.Sprintf("%s %d", treasure, i) {
				t.Errorf("secret %d says %q", i, got)
			}
		}
	}
	// The function watched calls do() while clients send requests. No request may fail.
	watched := func(t *testing.T, do func()) {
		t.Helper()
		asked := p.from(t, "through the balancer", "", "kubernetes.default.svc", net.JoinHostPort(addresses["emei"], "8443"))
		read := w.reader(t)
		do()
		asked().lossless(t)
		reads, lost := read()
		t.Logf("%d reads of secrets, %d lost", reads, len(lost))
		for _, l := range lost {
			t.Errorf("a secret was not read: %s", l)
		}
	}
	applied := func(t *testing.T, what string) {
		t.Helper()
		r := w.apply(t, "-verbose")
		t.Logf("%s: %s", what, r.elapsed.Round(100*time.Millisecond))
		if key, err := os.ReadFile(filepath.Join(w.dir, "pki", "encryption-2026-11.key")); err == nil && strings.Contains(r.stdout+r.stderr, strings.TrimSpace(string(key))) {
			t.Error("a key was printed")
		}
	}
	started := func(t *testing.T) string {
		t.Helper()
		return w.ssh(t, "shaolin", "pidof kube-apiserver") + " " + w.ssh(t, "wudang", "pidof kube-apiserver")
	}
	const eleven, twelve = "k8s:enc:secretbox:v1:2026-11:", "k8s:enc:aescbc:v1:2026-12:"
	const block = "encryption {\n  key = \"2026-11\"\n}\n\n"
	const rotated = "encryption {\n  provider = \"aescbc\"\n  key      = \"2026-12\"\n}\n\n"

	tell(t, []chapter{
		{"unencrypted", func(t *testing.T) {
			applied(t, "installed")
			w.mustKubectl(t, "create", "serviceaccount", "reader")
			w.mustKubectl(t, "create", "clusterrolebinding", "reader", "--clusterrole=admin", "--serviceaccount=default:reader")
			hide(t, 30)
			all(t, "")
			legible := 0
			for _, value := range w.storedSecrets(t) {
				if bytes.Contains(value, []byte(treasure)) {
					legible++
				}
			}
			if legible != secrets {
				t.Errorf("%d of %d secrets can be read in etcd: the test looks in the wrong place", legible, secrets)
			}
		}},
		{"each node encrypts its copy of pki with its own key", func(t *testing.T) { eachNodeEncryptsItsCopy(t, w, servers) }},
		{"a key that is too short", func(t *testing.T) {
			w.put(t, "short.key", []byte("dG9vIHNob3J0\n"), 0o600)
			w.edit(t, "dns {", "encryption {\n  key_file = \"short.key\"\n}\n\ndns {")
			r := w.run(t, "apply", "-yes", w.inventory)
			if said := strings.Join(strings.Fields(r.stdout+r.stderr), " "); r.code != 1 || !strings.Contains(said, "short.key:1") || !strings.Contains(said, "holds a key of 9 bytes") || !strings.Contains(said, "inventory.hcl:") {
				t.Errorf("%s", r)
			}
			w.edit(t, "encryption {\n  key_file = \"short.key\"\n}\n\n", "")
			w.unchanged(t)
		}},
		{"switched on", func(t *testing.T) {
			w.edit(t, "dns {", block+"dns {")
			watched(t, func() { applied(t, "switched on") })
			all(t, eleven)
			w.unchanged(t)
			for _, host := range servers {
				if mode := w.ssh(t, host, "stat -c '%a %U' "+encryptionConfig); mode != "600 root" {
					t.Errorf("%s: the keys' file is %s", host, mode)
				}
			}
		}},
		{"another key and an apply that is killed half-way", func(t *testing.T) {
			w.edit(t, block, rotated)
			since := started(t)
			watched(t, func() {
				b := w.begin(t, "apply", "-yes", w.inventory)
				// Wait until the first API server writes with the new key, while the second still
				// uses the old key.
				took := eventually(t, 6*time.Minute, "an API server writes with the new key", func() string {
					return strings.TrimPrefix(w.ssh(t, "shaolin", "grep -m1 -A8 '^resources:' "+encryptionConfig+" | grep -m1 -o 'aescbc\\|secretbox'"), "aescbc")
				})
				b.kill(t)
				t.Logf("killed after %s", took.Round(100*time.Millisecond))
				hide(t, 10)
				for range 3 { // write several batches, so that both API servers are likely to handle some
					hide(t, 5)
				}
				if under, others := lie(t, ""); under > 0 {
					t.Errorf("%d secrets are unencrypted, %d are encrypted", under, others)
				}
				r := w.run(t, "plan", w.inventory)
				if said := strings.Join(strings.Fields(r.stdout), " "); !strings.Contains(said, "rewrite secrets") || !strings.Contains(said, "under secretbox key 2026-11") {
					t.Errorf("the plan of what is left: %s", r)
				}
				applied(t, "resumed")
			})
			all(t, twelve)
			w.unchanged(t)
			for _, host := range servers {
				if left := w.ssh(t, host, "grep -c 2026-11 "+encryptionConfig+" || true"); left != "0" {
					t.Errorf("%s still has the former key", host)
				}
			}
			if now := started(t); now != since {
				t.Errorf("API servers were restarted: %s, then %s", since, now)
			}
		}},
		{"a key that is lost", func(t *testing.T) {
			key, hidden := filepath.Join(w.dir, "pki", "encryption-2026-12.key"), filepath.Join(w.dir, "hidden.key")
			if err := os.Rename(key, hidden); err != nil {
				t.Fatal(err)
			}
			r := w.run(t, "apply", "-yes", w.inventory)
			if said := strings.Join(strings.Fields(r.stdout+r.stderr), " "); r.code != 1 || !strings.Contains(said, `the encryption key "2026-12" is missing`) || !strings.Contains(said, "kinstall recover") {
				t.Errorf("%s", r)
			}
			if err := os.Rename(hidden, key); err != nil {
				t.Fatal(err)
			}
			w.unchanged(t)
		}},
		{"switched off", func(t *testing.T) {
			w.edit(t, rotated, "")
			watched(t, func() { applied(t, "switched off") })
			all(t, "")
			w.unchanged(t)
			for _, host := range servers {
				if left := w.ssh(t, host, "ls "+encryptionConfig+" 2>/dev/null; grep -c encryption /etc/kubernetes/manifests/kube-apiserver.yaml || true"); left != "0" {
					t.Errorf("%s: left: %s", host, left)
				}
			}
		}},
	})
}
