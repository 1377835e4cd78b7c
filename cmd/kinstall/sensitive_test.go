package main

import (
	"encoding/base64"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/addon"
)

// usesValue is an inventory in which the variable "value" ends up in a place that is not secret.
const usesValue = labInventory + `
kubelet {
  args = { "provider-id" = "site://${var.value}" }
}
`

// expectHidden checks that kinstall uses the value, and that no output shows it.
func expectHidden(t *testing.T, th *testHarness, value string, flags ...string) {
	t.Helper()
	encoded := base64.StdEncoding.EncodeToString([]byte(value))
	th.edit = func(p *plan.Plan) {
		if got := p.Inventory.Hosts[0].Kubelet.Args["provider-id"]; got != "site://"+value {
			t.Errorf("the flag is %q", got)
		}
		at := slices.IndexFunc(p.Steps, func(s plan.Step) bool { return s.Host == "emei" }) // it lacks the file
		p.Steps[at].Resource = resource.File{Path: "/etc/kinstall.conf", Content: "site = " + value + "\ncopy = " + encoded + "\n"}
	}
	for _, args := range [][]string{{"validate", "-resolved"}, {"plan", "-verbose"}, {"plan", "-json"}} {
		code := th.run(append(append(args, flags...), "lab.hcl")...)
		if said := th.out.String() + th.err.String(); code != exit.OK || strings.Contains(said, value) || strings.Contains(said, encoded) || !strings.Contains(said, "sensitive") {
			t.Errorf("%v: exit code %d\n%s", args, code, said)
		}
	}
	text, _ := os.ReadFile("lab.hcl")
	write(t, "lab.hcl", strings.Replace(string(text), `"10.27.52.80"`, "var.value", 1))
	for _, args := range [][]string{{"validate"}, {"validate", "-json"}} {
		code := th.run(append(append(args, flags...), "lab.hcl")...)
		if said := th.out.String() + th.err.String(); code == exit.OK || strings.Contains(said, value) {
			t.Errorf("%v with an invalid value: exit code %d\n%s", args, code, said)
		}
	}
}

func TestSensitiveVariable(t *testing.T) {
	th := newTestHarness(t)
	write(t, "lab.hcl", usesValue+"variable \"value\" {\n  sensitive = true\n}\n")
	expectHidden(t, th, "plum-blossom", "-var", "value=plum-blossom")
}

func TestVariablesFileInAnotherFormat(t *testing.T) {
	th := newTestHarness(t)
	write(t, "lab.hcl", usesValue+"variable \"value\" {\n  sensitive = true\n}\n")
	for content, format := range map[string]string{"value: plum\n": "YAML", "# a comment\nvalue=plum\n": "dotenv", "value=plum!rain\n": "dotenv",
		"export value=\"plum\"\n": "dotenv", "value = \"plum\n": "values:1", "value=\"maple-bridge\"\n": ""} {
		write(t, "values", content)
		code := th.run("validate", "-var-file", "values", "lab.hcl")
		if said := th.err.String(); (code == exit.OK) != (format == "") || !strings.Contains(said, format) || strings.Contains(said, "kinstall init") || strings.Contains(said, "plum") {
			t.Errorf("%q: exit code %d\n%s", content, code, said)
		}
	}
}

// needsProgram skips a test outside "make test-recipes", which installs the program.
func needsProgram(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); os.Getenv("KINSTALL_TESTS") == "" || err != nil && os.Getenv("KINSTALL_TESTS") != "recipes" {
		t.Skip("part of make test-recipes")
	}
}

func TestRecipeSOPS(t *testing.T) {
	needsProgram(t, "sops")
	th := newTestHarness(t)
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir("app", 0o755); err != nil {
		t.Fatal(err)
	}
	const secret = "apiVersion: v1\nkind: Secret\nmetadata:\n  name: db\nstringData:\n  word: "
	for name, content := range map[string]string{
		"secrets.json": `{"value": "winter-bamboo"}`, "values.yaml": "greeting: autumn-moon\n",
		"secret.yaml": secret + "spring-rain\n", "app/secret.yaml": secret + "summer-lotus\n",
	} {
		write(t, name, content)
		if said, err := exec.Command("sops", "--encrypt", "--in-place", "--age", key.Recipient().String(), name).CombinedOutput(); err != nil {
			t.Fatalf("sops: %v\n%s", err, said)
		}
	}
	write(t, "app/kustomization.yaml", "resources: [secret.yaml]\n")
	write(t, "lab.hcl", usesValue+"variable \"value\" {}\n")
	if code := th.run("validate", "-var-file", "secrets.json", "lab.hcl"); code == exit.OK || !strings.Contains(th.err.String(), "sops can't decrypt it") {
		t.Errorf("without the key: exit code %d\n%s", code, th.err.String())
	}
	t.Setenv("SOPS_AGE_KEY", key.String())
	expectHidden(t, th, "winter-bamboo", "-var-file", "secrets.json")

	for source, want := range map[string]string{"secret.yaml": "spring-rain", "app": "summer-lotus"} {
		path, _ := filepath.Abs(source)
		if got, err := addon.Read(t.Context(), &inventory.Addon{Name: "db"}, path, "1.37.3", nil); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("%s: %v\n%s", source, err, got)
		}
	}

	// A chart rejects the decrypted value, and quotes it.
	if err := os.MkdirAll("chart/templates", 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, "chart/Chart.yaml", "apiVersion: v2\nname: greeter\nversion: 1.0.0\n")
	write(t, "chart/templates/check.yaml", `{{ fail (printf "%d letters in %s" (len .Values.greeting) .Values.greeting) }}`)
	write(t, "lab.hcl", labInventory+"addon \"greeter\" {\n  chart = \"./chart\"\n  values_files = [\"values.yaml\"]\n}\n")
	code := th.run("validate", "lab.hcl")
	if said := strings.Join(strings.Fields(th.err.String()), " "); code == exit.OK || !strings.Contains(said, "11 letters in (sensitive") {
		t.Errorf("exit code %d\n%s", code, said)
	}
}
