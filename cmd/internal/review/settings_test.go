package review

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
)

// TestEverySettingIsShown makes each edit of testdata/edits.txt. The edits must cover the whole schema.
func TestEverySettingIsShown(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	table, err := os.ReadFile("testdata/edits.txt")
	if err != nil {
		t.Fatal(err)
	}
	covered, files := map[string]bool{}, sampleFiles(t)
	for line := range strings.Lines(string(table)) {
		if line[0] == '#' || line == "\n" {
			continue
		}
		for i, m := range alternatives.FindAllStringSubmatch(line, -1) {
			rule, _, _ := strings.Cut(m[1], "=")
			covered[rule] = true
			t.Run(rule, func(t *testing.T) {
				shown := m[1][strings.LastIndexAny(m[1], ".=")+1:]
				expectShown(t, checkoutWith(t, line, -1, files), checkoutWith(t, line, i, files), shown)
				if name := sampleName.FindString(m[3]); name != "" { // then edit only the file
					edited := maps.Clone(files)
					edited[name] = files[strings.Replace(name, "two", "one", 1)]
					expectShown(t, checkoutWith(t, line, i, edited), checkoutWith(t, line, i, files), name+"|add-on")
				}
			})
		}
	}
	for _, r := range inventory.ChangeRules() {
		// A key of a map is no attribute, and a variable has an effect only through its value.
		if !covered[r.Setting] && !regexp.MustCompile(`\.(args|settings)\.|^variable\.`).MatchString(r.Setting) {
			t.Errorf("add an edit of %s to testdata/edits.txt", r.Setting)
		}
	}
}

var (
	alternatives = regexp.MustCompile(`<(\S+) ([^|]*)\|([^>]*)>`)
	sampleName   = regexp.MustCompile(`two\.[a-z]+\.file`)
)

func expectShown(t *testing.T, old, next, pattern string) {
	t.Helper()
	got := comment(t, Request{Old: old, New: next, Now: time.Now()})
	if summary, _, _ := strings.Cut(got, "**"); !regexp.MustCompile(pattern).MatchString(summary) || strings.Contains(got, "No changes") || strings.Contains(got, "canary") {
		t.Errorf("want %s in the summary, and no secret:\n%.900s", pattern, got)
	}
}

// checkoutWith writes the inventory of a line, with one of its edits.
func checkoutWith(t *testing.T, line string, edit int, files map[string]string) string {
	text := alternatives.ReplaceAllStringFunc(line, func(match string) string {
		m := alternatives.FindStringSubmatch(match)
		value := m[2]
		if edit--; edit == -1 {
			value = m[3]
		}
		if rule, _, raw := strings.Cut(m[1], "="); !raw && value != "" {
			return ";" + rule[strings.LastIndex(rule, ".")+1:] + " = " + value + ";"
		}
		return value
	})
	for block, body := range map[string]string{`cluster "`: `c" { version = "1.36.3" }`, `host "a`: `" { address = "10.0.0.1"; roles = ["etcd", "control-plane", "worker"] }`} {
		if !strings.Contains(text, block) {
			text += block + body + "\n"
		}
	}
	dir := t.TempDir()
	tree := fstest.MapFS{"inventory.hcl": {Data: []byte(strings.NewReplacer("{ ", "{\n", " }", "\n}\n", ";", "\n").Replace(text))}}
	for name, content := range files {
		if top, _, _ := strings.Cut(name, "/"); strings.Contains(text, top) {
			tree[name] = &fstest.MapFile{Data: []byte(content)}
		}
	}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "inventory.hcl")
}

// sampleFiles returns two different files of each kind.
func sampleFiles(t *testing.T) map[string]string {
	files := map[string]string{}
	for i, word := range []string{"one", "two"} {
		key, template := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), &x509.Certificate{SerialNumber: big.NewInt(int64(i + 1))}
		ca, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		for name, content := range map[string]string{
			"text.file":           "WORD\n",
			"secret.file":         "canary-WORD,user,uid\n",
			"key.file":            strings.Repeat("WORDA", 10) + "YWE=\n",
			"ca.file":             string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca})),
			"hook.file":           "clusters: [{name: a, cluster: {server: 'https://WORD'}}]\ncontexts: [{name: a, context: {cluster: a}}]\ncurrent-context: a\n",
			"authentication.file": "{apiVersion: apiserver.config.k8s.io/v1, kind: AuthenticationConfiguration} # WORD\n",
			"admission.file":      "{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration} # WORD\n",
			"audit.file":          "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, users: [WORD]}]}\n",
			"abac.file":           `{"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy", "spec": {"user": "WORD", "resource": "*"}}`,
			"object.file":         "{apiVersion: v1, kind: ConfigMap, metadata: {name: WORD}}\n",
			"chart/Chart.yaml":    "{apiVersion: v2, name: WORD, version: 1.0.0}\n",
		} {
			files[word+"."+name] = strings.ReplaceAll(content, "WORD", word)
		}
	}
	return files
}
