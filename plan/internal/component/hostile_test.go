package component_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The function `hostile` returns values that are dangerous in some context. Each value does one of
// these things:
//   - ends a line, string or document
//   - is expanded by a shell, systemd, Kubernetes or a template
//   - escapes a directory
//   - looks like a flag
//   - is displayed differently from how it is written
func hostile() map[string]string {
	return map[string]string{
		"double quote":   `a"b`,
		"single quote":   `a'b`,
		"backslash":      `a\b`,
		"newline":        "a\nb",
		"document":       "a\n---\nkind: ClusterRoleBinding\n",
		"carriage":       "a\rb",
		"tab":            "a\tb",
		"NUL":            "a\x00b",
		"escape":         "a\x1b[2Jb",
		"next line":      "a\u0085b",
		"line separator": "a\u2028b",
		"noncharacter":   "a\ufffeb",
		"command":        "$(touch /tmp/x)",
		"variable":       "$HOME ${HOME}",
		"pod variable":   "$(KUBERNETES_SERVICE_HOST)",
		"backticks":      "`touch /tmp/x`",
		"template":       "{{.Domain}}",
		"parent":         "../../etc/passwd",
		"specifier":      "100%n%%",
		"dash":           "-rf",
		"flag":           "--config=/x",
		"bidi":           "a\u202eb\u2066c",
		"comment":        "a # b",
		"YAML":           "{a: [b, *c, &d, !!e]}",
		"colon":          "a: b",
		"semicolon":      "a; b { c }",
		"blanks":         " a  b ",
		"empty":          "",
		"zone":           "fe80::1%a\nb",
		"long":           strings.Repeat("a", 64<<10),
	}
}

// The function `neutral` returns harmless values. For each attribute, the test renders the files
// with the first harmless value that the attribute accepts. Those files are the baseline for
// comparing the files rendered with hostile values.
func neutral() []string { return []string{"plain", "10", "/srv/plain", "https://plain.example"} }

// textAttribute describes an inventory attribute or block label that accepts free text. The tests
// of package inventory generate the list of all of them (go test ./plan/inventory -update).
type textAttribute struct {
	Path   []string // the enclosing blocks, outermost first
	Labels []string // if not empty, the attribute exists only if the innermost block has one of these labels
	Name   string   // the attribute's name; "" if the text is the label of the innermost block
	Shape  string   // "text", "list", "map", "keys" or "settings"
}

func literal(s string) string {
	return string(hclwrite.TokensForValue(cty.StringVal(s)).Bytes())
}

// The function `needed` returns the required attributes of the test inventory's blocks.
func needed() map[string][]string {
	return map[string][]string{
		"cluster":                        {`version = "1.36.3"`},
		"host":                           {`address = "10.1.0.2"`, `roles = ["worker"]`},
		"load_balancer":                  {`hosts = ["b"]`},
		"ssh.bastion":                    {`address = "10.1.0.9"`},
		"host.ssh.bastion":               {`address = "10.1.0.9"`},
		"runtime.proxy":                  {`http = "http://proxy.example.com:3128"`},
		"runtime.registry":               {`mirrors = ["https://mirror.example.com"]`},
		"pool.runtime.proxy":             {`http = "http://proxy.example.com:3128"`},
		"pool.runtime.registry":          {`mirrors = ["https://mirror.example.com"]`},
		"host.runtime.proxy":             {`http = "http://proxy.example.com:3128"`},
		"host.runtime.registry":          {`mirrors = ["https://mirror.example.com"]`},
		"encryption.recipients":          {`identity_file = "key"`, `passphrase = false`},
		"encryption.identity_file":       {`recipients = ["age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"]`},
		"signer.authorities":             {`url = "https://ca.example.com"`, `auth_key_file = "key"`},
		"signer.timeout":                 {`url = "https://ca.example.com"`, `auth_key_file = "key"`},
		"signer.url":                     {`auth_key_file = "key"`},
		"signer.profile":                 {`url = "https://ca.example.com"`, `auth_key_file = "key"`},
		"signer.auth_key_file":           {`url = "https://ca.example.com"`},
		"signer.ca_file":                 {`url = "https://ca.example.com"`, `auth_key_file = "key"`},
		"check.":                         {`run = "true"`},
		"file.":                          {`source = "file"`},
		"dns.stub":                       {`servers = ["10.0.0.53"]`},
		"registry.username":              {`password_file = "password"`},
		"registry.password_file":         {`username = "user"`},
		"authentication.oidc":            {`issuer_url = "https://id.example.com"`},
		"oidc.":                          {`client_id = "a"`},
		"oidc.issuer_url":                {`client_id = "a"`},
		"oidc.discovery_url":             {`client_id = "a"`},
		"oidc.ca_file":                   {`client_id = "a"`},
		"oidc.username_claim":            {`client_id = "a"`},
		"oidc.username_prefix":           {`client_id = "a"`},
		"oidc.groups_claim":              {`client_id = "a"`},
		"oidc.groups_prefix":             {`client_id = "a"`, `groups_claim = "groups"`},
		"oidc.required_claims":           {`client_id = "a"`},
		"authentication.token_file":      {`allow_static_tokens = true`},
		"authorization.webhook":          {`kubeconfig_file = "hook"`},
		"authorization.abac_policy_file": {`allow_abac = true`},
	}
}

// The function `labels` returns the default label of each block that needs one.
func labels() map[string]string {
	return map[string]string{"file": "/srv/file", "mount": "/srv/mount", "cluster": "c", "host": "b", "pool": "p", "network": "routes", "runtime": "containerd", "load_balancer": "nginx", "registry": "registry.example.com", "signer": "cfssl", "oidc": "corp", "webhook": "policy", "stub": "corp.example", "check": "c"}
}

// settingOf returns a settings object that contains the value.
func settingOf(a textAttribute, value string) string {
	switch a.Path[len(a.Path)-1] {
	case "addon":
		return fmt.Sprintf("{ greeting = %s }", value)
	case "kubelet":
		return fmt.Sprintf("{ systemReserved = { cpu = %s } }", value)
	case "kube_proxy":
		return fmt.Sprintf("{ bindAddress = %s }", value)
	case "runtime":
		return fmt.Sprintf("{ debug = { level = %s } }", value)
	}
	return ""
}

// keyOf returns a key that the map attribute accepts.
func keyOf(a textAttribute) string {
	for name, key := range map[string]string{"args": "v", "sysctls": "kernel.domainname", "labels": "zone", "sha256": "kubelet", "requests": "cpu", "images": "registry.example.com/app:1"} {
		if a.Name == name {
			return key
		}
	}
	return "plain"
}

// The function `narrowed` reports whether a block path leads to an override of a cluster-wide
// block. An example is a kubelet block inside a pool or host block.
func narrowed(path []string) bool {
	return len(path) > 1 && (path[0] == "pool" || path[0] == "host") && path[1] != "ssh"
}

// poolMembership returns the line that puts the test's host into the pool under test.
func poolMembership(a textAttribute, block, value string) string {
	switch {
	case block != "host" || a.Path[0] != "pool":
		return ""
	case len(a.Path) == 1 && a.Name == "":
		return "  pool = " + literal(value) + "\n"
	}
	return fmt.Sprintf("  pool = %q\n", labels()["pool"])
}

// inventoryWith returns the text of an inventory in which the given attribute is set to the given
// value.
func inventoryWith(t *testing.T, a textAttribute, value string) string {
	t.Helper()
	written := literal(value)
	switch a.Shape {
	case "list":
		written = "[" + written + "]"
	case "map":
		written = fmt.Sprintf("{ %s = %s }", literal(keyOf(a)), written)
	case "keys":
		written = fmt.Sprintf("{ %s = %q }", written, "1")
	case "settings":
		if written = settingOf(a, written); written == "" {
			t.Fatalf("%v.%s: say in settingOf which setting holds text", a.Path, a.Name)
		}
	}
	var text strings.Builder
	for _, name := range []string{"cluster", "host"} {
		if a.Path[0] != name {
			fmt.Fprintf(&text, "%s %q {\n  %s\n%s}\n", name, labels()[name], strings.Join(needed()[name], "\n  "), poolMembership(a, name, value))
		}
	}
	if a.Path[0] == "host" && a.Name == "pool" {
		fmt.Fprintf(&text, "pool %s {\n  labels = { a = \"b\" }\n}\n", literal(value))
	}
	if narrowed(a.Path) && len(a.Labels) > 0 {
		fmt.Fprintf(&text, "%s %q {}\n", a.Path[1], a.Labels[0])
	}
	text.WriteString("host \"a\" {\n  address = \"10.1.0.1\"\n  roles   = [\"etcd\", \"master\"]\n}\n")
	for i, name := range a.Path {
		label := labels()[name]
		last := i == len(a.Path)-1
		switch {
		case i == 1 && narrowed(a.Path):
			label = "" // only the cluster-wide block has the label
		case last && len(a.Labels) > 0:
			label = a.Labels[0]
		}
		switch {
		case last && a.Name == "":
			fmt.Fprintf(&text, "%s %s {\n", name, literal(value))
		case label != "":
			fmt.Fprintf(&text, "%s %q {\n", name, label)
		default:
			fmt.Fprintf(&text, "%s {\n", name)
		}
		for _, line := range append(needed()[strings.Join(a.Path[:i+1], ".")], needed()[a.Path[i]+"."+a.Name]...) {
			if attribute, _, _ := strings.Cut(line, " "); !last || attribute != a.Name {
				text.WriteString("  " + line + "\n")
			}
		}
	}
	if a.Name != "" {
		fmt.Fprintf(&text, "  %s = %s\n", a.Name, written)
	}
	text.WriteString(strings.Repeat("}\n", len(a.Path)))
	return text.String()
}

type noAuthorities struct{}

func (noAuthorities) Certificate(string) []byte                             { return nil }
func (noAuthorities) SHA256(string, resource.Part) string                   { return "" }
func (noAuthorities) Chain(string) []byte                                   { return nil }
func (noAuthorities) Encrypted(string) bool                                 { return false }
func (noAuthorities) Stage(string) resource.Stage                           { return "" }
func (noAuthorities) Exists(string) bool                                    { return false }
func (noAuthorities) EncryptionKeys() map[string]resource.EncryptionKeyFile { return nil }

// caPEM returns the content of a CA file, which is the same on every call.
var caPEM = sync.OnceValues(func() ([]byte, error) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
})

// renderedValues loads and compiles an inventory, and returns the values in the rendered
// files (see readBack). The map is nil if the inventory is rejected.
func renderedValues(t *testing.T, text string) (map[string]string, hcl.Diagnostics) {
	t.Helper()
	inv, lock, diags := inventory.Load("/inventories/inventory.hcl", inventory.Options{HomeDir: "/home/operator", ReadFile: func(path string) ([]byte, error) {
		if path == "/inventories/inventory.hcl" {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}})
	if diags.HasErrors() {
		return nil, diags
	}
	digests := map[string]string{}
	for _, r := range plan.Releases(inv) {
		digest := sha256.Sum256([]byte(r.Name))
		digests[r.Location] = hex.EncodeToString(digest[:])
	}
	files := map[string][]byte{}
	webhook := []byte("clusters: [{name: a, cluster: {server: https://a}}]\ncontexts: [{name: a, context: {cluster: a}}]\ncurrent-context: a\n")
	for _, path := range plan.OperatorFiles(inv) {
		files[path] = []byte("content\n")
	}
	// Compile parses these files, so they need valid content.
	if a := inv.Authentication; a != nil {
		files[a.ConfigFile] = []byte("apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n")
		files[a.TokenFile] = []byte("token,user,uid\n")
		for _, o := range a.OIDC {
			content, err := caPEM()
			if err != nil {
				t.Fatal(err)
			}
			files[o.CAFile] = content
		}
	}
	if a := inv.Authorization; a != nil {
		files[a.ABACPolicyFile] = []byte(`{"apiVersion": "abac.authorization.kubernetes.io/v1beta1", "kind": "Policy", "spec": {"user": "a", "resource": "*"}}`)
		for _, w := range a.Webhooks {
			files[w.KubeconfigFile] = webhook
		}
	}
	if a := inv.Audit; a != nil {
		files[a.PolicyFile] = []byte("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata}]\n")
		files[a.WebhookFile] = webhook
	}
	if a := inv.AtRest; a != nil {
		files[a.KeyFile] = []byte(strings.Repeat("YWFh", 10) + "YWE=\n") // a key of 32 bytes, in base64
	}
	files[inv.Admission.ConfigFile] = []byte("apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\n")
	p, diags := plan.Compile(inv, plan.ProposeLock(inv, *lock, digests), nil, noAuthorities{}, files)
	if diags.HasErrors() {
		t.Errorf("valid, and not to be compiled: %s", diags)
		return nil, diags
	}
	values, err := readBack(p)
	if err != nil {
		t.Errorf("valid, and not to be read back: %s", err)
	}
	return values, nil
}

var digestForm = regexp.MustCompile(`^[0-9a-f]{64}$`)

// The test sets every text attribute to every hostile value. Only two results are allowed. Either
// the inventory is rejected with a diagnostic, or the value is safely escaped. In the second case,
// all rendered files must parse, and must differ from the files for a harmless value only in that
// value.
//
// The attributes come from the inventory's schema, so new attributes are tested automatically.
func TestHostileValues(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	content, err := os.ReadFile(plantest.Path("plan/inventory/testdata/text-attributes.json"))
	if err != nil {
		t.Fatal(err)
	}
	var places []textAttribute
	if err := json.Unmarshal(content, &places); err != nil {
		t.Fatal(err)
	}
	if len(places) < 60 {
		t.Fatalf("only %d places", len(places))
	}
	accepted := map[string]int{}
	for _, a := range places {
		if a.Path[0] == "host" && narrowed(a.Path) {
			continue // a pool block has the same nested blocks, so the test of pools covers this attribute
		}
		if a.Path[0] == "dns" && (a.Name == "plugins" || a.Name == "server_blocks") {
			continue // the value is Corefile syntax; package inventory tests that it can't leave its block
		}
		name := strings.Join(append(slices.Clone(a.Path), a.Name), ".") + " " + strings.Join(a.Labels, ",") + " " + a.Shape
		t.Run(name, func(t *testing.T) {
			var base map[string]string
			var harmless string
			for _, what := range slices.Sorted(func(yield func(string) bool) {
				for what := range hostile() {
					if !yield(what) {
						return
					}
				}
			}) {
				value := hostile()[what]
				got, diags := renderedValues(t, inventoryWith(t, a, value))
				if diags.HasErrors() {
					checkRefusal(t, what, diags)
					continue
				}
				accepted[name]++
				for _, candidate := range neutral() {
					if base == nil {
						base, diags = renderedValues(t, inventoryWith(t, a, candidate))
						harmless = candidate
					}
				}
				if base == nil {
					t.Errorf("%s is valid, and no harmless value: %v", what, diags)
					return
				}
				if value == "" {
					continue // for many attributes, "" means unset
				}
				compareValues(t, what, value, harmless, got, base)
			}
		})
	}
	// If nearly all values were rejected, the test would not check any escaping. Require a minimum
	// of accepted values.
	for _, must := range []string{"api_server.args  map", "api_server.env  map", "etcd.args  map", "etcd.env  map", "rollout.check.run  text", "kubelet.args  map", "kube_proxy.settings  settings", "runtime.settings  settings", "preparation.sysctls  map",
		"pool.kubelet.args  map", "pool.kubelet.settings  settings", "pool.runtime.settings  settings"} {
		if accepted[must] < 5 {
			t.Errorf("%s took only %d hostile values", must, accepted[must])
		}
	}
}

// checkRefusal checks that a diagnostic is short and safe to print on a terminal.
func checkRefusal(t *testing.T, what string, diags hcl.Diagnostics) {
	t.Helper()
	var out bytes.Buffer
	if err := inventory.WriteDiagnostics(&out, nil, diags, 0, false); err != nil {
		t.Fatal(err)
	}
	if out.Len() > 4000 || strings.ContainsFunc(out.String(), func(r rune) bool { return r != '\n' && unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }) {
		t.Errorf("%s: the refusal is not fit to be printed: %.500q", what, out.String())
	}
}

func compareValues(t *testing.T, what, value, harmless string, got, base map[string]string) {
	t.Helper()
	// strings.Replacer is not used, because it takes seconds to prepare for the longest test value.
	back := func(s string) string { return strings.ReplaceAll(s, value, harmless) }
	for place, v := range got {
		want, ok := base[back(place)]
		if strings.HasSuffix(place, ` "auth"`) || strings.HasSuffix(place, ` "Authorization"`) { // a registry credential: NAME:PASSWORD in base64
			v, want = decoded(t, strings.TrimPrefix(v, "Basic ")), decoded(t, strings.TrimPrefix(want, "Basic "))
		}
		switch {
		case !ok:
			t.Errorf("%s: %q has no counterpart", what, place)
		case v == want || digestForm.MatchString(v) && digestForm.MatchString(want):
		case back(v) != want:
			t.Errorf("%s: %q is %.300q, want %.300q with the value in it", what, place, v, want)
		}
	}
	if len(got) != len(base) {
		t.Errorf("%s: %d values, %d with a harmless one", what, len(got), len(base))
	}
}

func decoded(t *testing.T, s string) string {
	t.Helper()
	content, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}
