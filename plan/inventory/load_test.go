package inventory

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// Oversized values are rejected before they exhaust memory.
func TestOversizedValuesAreRejected(t *testing.T) {
	doubling := func(first, form string) string {
		text := "a0 = " + first + "\n"
		for i := range 30 {
			text += fmt.Sprintf("a%d = %s\n", i+1, strings.ReplaceAll(form, "X", fmt.Sprintf("local.a%d", i)))
		}
		return text
	}
	const tooLarge = "The result has more than"
	for name, tc := range map[string]struct{ locals, want string }{
		"replace":        {doubling(`"aaaaaaaaaa"`, `replace(X, "a", "aaaaaaaaaa")`), tooLarge},
		"template":       {doubling(`"aaaaaaaaaa"`, `"${X}${X}"`), tooLarge},
		"concat":         {doubling("range(1000)", "concat(X, X)"), tooLarge},
		"shared tuples":  {doubling("range(1000)", "[X, X]"), tooLarge},
		"shared objects": {doubling("range(1000)", "{ a = X, b = X }"), tooLarge},
		"deep tuples":    {doubling("1", "[[[[[[[[X]]]]]]]]"), tooLarge},
		"number":         {"x = 1e600000000", tooLarge},
		"small number":   {"x = 1e-600000000", tooLarge},
		"JSON, nested":   {"x = jsondecode(\"" + strings.Repeat("[", 200000) + "\")", "nested more than"},
		"YAML, nested":   {"x = yamldecode(\"" + strings.Repeat("[", 5000) + strings.Repeat("]", 5000) + "\")", "nested more than"},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, _, diags := loadText(string(Starter())+"\nlocals {\n"+tc.locals+"\n}\n", Options{})
			runtime.ReadMemStats(&after)
			if got := render(t, nil, diags); !diags.HasErrors() || !strings.Contains(strings.Join(strings.Fields(got), " "), tc.want) {
				t.Errorf("want %q, got %.2000s", tc.want, got)
			}
			if used := (after.TotalAlloc - before.TotalAlloc) >> 20; used > 1000 {
				t.Errorf("%d MiB were allocated on the way", used)
			}
		})
	}
}

// The size limits allow the expressions of a large inventory.
func TestLargeExpressionsAreAccepted(t *testing.T) {
	mustLoad(t, `
cluster "big" {
  version         = "1.36.3"
  pod_cidr        = "10.128.0.0/11"
  pod_subnet_size = 26
  service_cidr    = "10.64.0.0/12"
}
locals {
  common = { for i in range(20) : "label-${i}" => "value-${i}" }
  racks  = [for i in range(500) : { name = "rack-${i}", net = cidrsubnet("10.0.0.0/8", 14, i + 200) }]
  pairs  = [for a in local.racks : length([for b in local.racks : b.name if b.name != a.name])]
  hosts  = flatten([for r in slice(local.racks, 0, 100) : [for n in range(10) : { name = "${r.name}-${n}", address = cidrhost(r.net, n + 1) }]])
}
host "m" {
  address = "10.1.0.1"
  roles   = ["etcd", "master"]
}
host "w" {
  for_each = { for h in local.hosts : h.name => h.address }
  address  = each.value
  labels   = merge(local.common, { rack = split("-", each.key)[1] })
  roles    = ["worker"]
}
`)
}

// ReadFile can read a pipe, like the one that a shell creates for <(command). When it reads an
// endless device, it stops at the size limit.
func TestReadFile(t *testing.T) {
	if content, err := ReadFile("/dev/zero"); err != nil || len(content) != schema.MaxSource+1 {
		t.Errorf("of a device %d bytes were read (%v)", len(content), err)
	}
	if _, _, diags := Load(t.TempDir(), Options{HomeDir: "/home/operator"}); !strings.Contains(render(t, nil, diags), "is a directory") {
		t.Errorf("a directory: %v", diags)
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if _, err := writer.WriteString("x = 1\n"); err != nil {
		t.Fatal(err)
	}
	if err := writer.Close(); err != nil {
		t.Fatal(err)
	}
	if content, err := ReadFile(fmt.Sprintf("/dev/fd/%d", reader.Fd())); err != nil || string(content) != "x = 1\n" {
		t.Errorf("an open pipe gives %q (%v)", content, err)
	}
}

func TestDeeplyNestedVariablesFile(t *testing.T) {
	for name, value := range map[string]string{
		"closed": `{"x": ` + strings.Repeat("[", 200000) + strings.Repeat("]", 200000) + "}",
		"open":   `{"x": ` + strings.Repeat("[", 200000),
		"braces": `{"x": ` + strings.Repeat(`{"a":`, 200000),
	} {
		files := virtual{testPath: string(Starter()), "/more.json": value}
		_, _, diags := Load(testPath, Options{HomeDir: "/home/operator", ReadFile: files.read, VarFiles: []string{"/more.json"}})
		if got := render(t, nil, diags); !strings.Contains(got, "Nesting too deep") {
			t.Errorf("%s: got %.1000s", name, got)
		}
	}
}
