package inventory

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

var update = flag.Bool("update", false, "rewrite golden files and docs/reference/inventory*.md")

// virtual is an in-memory file system. Its paths are the same on every machine.
type virtual map[string]string

func (v virtual) read(path string) ([]byte, error) {
	if content, ok := v[path]; ok {
		return []byte(content), nil
	}
	return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
}

const testPath = "/inventories/inventory.hcl"

func loadText(text string, opts Options) (*Inventory, *Lock, hcl.Diagnostics) {
	opts.ReadFile = virtual{testPath: text}.read
	if opts.HomeDir == "" {
		opts.HomeDir = "/home/operator"
	}
	return Load(testPath, opts)
}

// mustLoad fails the test on any error or warning.
func mustLoad(t *testing.T, text string) *Inventory {
	t.Helper()
	inv, _, diags := loadText(text, Options{})
	if len(diags) > 0 {
		t.Fatalf("unexpected diagnostics:\n%s", render(t, nil, diags))
	}
	return inv
}

func render(t *testing.T, files map[string]*hcl.File, diags hcl.Diagnostics) string {
	t.Helper()
	var out bytes.Buffer
	if err := WriteDiagnostics(&out, files, diags, 100, false); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// golden compares output with a golden file. With -update it rewrites the file.
func golden(t *testing.T, path string, got []byte) {
	t.Helper()
	if *update {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("%s differs (-want +got); -update rewrites it\n%s", path, diff)
	}
}

// comparers returns the options for comparing inventories and locks.
func comparers() cmp.Options {
	return cmp.Options{
		cmp.Comparer(func(a, b netip.Addr) bool { return a == b }),
		cmp.Comparer(func(a, b netip.Prefix) bool { return a == b }),
		cmpopts.EquateEmpty(),
		// Ignore source positions, because line numbers differ in the canonical form.
		cmpopts.IgnoreFields(Signer{}, "Place"), cmpopts.IgnoreFields(UserStep{}, "Place"), cmpopts.IgnoreFields(Addon{}, "Block"), cmpopts.IgnoreFields(Encryption{}, "Place"), cmpopts.IgnoreFields(AtRest{}, "KeyPlace"), cmpopts.IgnoreFields(Inventory{}, "Places"), cmpopts.IgnoreTypes(Defaulted{}),
	}
}

// loadDisk loads a file as if it were in /inventories, so that absolute paths in the result are the
// same on every machine.
func loadDisk(t *testing.T, file string, opts Options) (*Inventory, *Lock, hcl.Diagnostics) {
	t.Helper()
	dir := filepath.Dir(file)
	opts.HomeDir = "/home/operator"
	opts.ReadFile = func(path string) ([]byte, error) {
		rel, err := filepath.Rel("/inventories", path)
		if err != nil || strings.HasPrefix(rel, "..") {
			return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
		}
		content, err := os.ReadFile(filepath.Join(dir, rel))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
		}
		return content, err
	}
	return Load("/inventories/"+filepath.Base(file), opts)
}

// checkResolved compares the canonical form with a golden file and loads it back.
func checkResolved(t *testing.T, inv *Inventory, goldenFile string) {
	t.Helper()
	resolved := Resolved(inv)
	golden(t, goldenFile, resolved)
	files := make(map[string]*hcl.File)
	again, _, diags := Load(inv.Path, Options{
		HomeDir:  "/home/somebody-else",
		Files:    files,
		ReadFile: virtual{inv.Path: string(resolved)}.read,
	})
	if diags.HasErrors() {
		t.Fatalf("the canonical form does not load:\n%s", render(t, files, diags))
	}
	if diff := cmp.Diff(inv, again, comparers()); diff != "" {
		t.Errorf("the canonical form gives another inventory (-first +again)\n%s", diff)
	}
	if second := Resolved(again); !bytes.Equal(resolved, second) {
		t.Errorf("the canonical form is not stable\n%s", cmp.Diff(string(resolved), string(second)))
	}
}

func TestExamples(t *testing.T) {
	examples, err := filepath.Glob("../../inventories/*.hcl")
	if err != nil {
		t.Fatal(err)
	}
	nested, err := filepath.Glob("../../inventories/*/*.hcl")
	if err != nil {
		t.Fatal(err)
	}
	examples = append(examples, nested...)
	if len(examples) < 5 {
		t.Fatalf("only %d examples: %s", len(examples), examples)
	}
	for _, file := range examples {
		if strings.HasSuffix(file, ".lock.hcl") {
			continue
		}
		name := strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(file, "../../inventories/"), ".hcl"), "/", "-")
		t.Run(name, func(t *testing.T) {
			files := make(map[string]*hcl.File)
			inv, _, diags := loadDisk(t, file, Options{Files: files})
			if len(diags) > 0 {
				t.Fatalf("diagnostics:\n%s", render(t, files, diags))
			}
			checkResolved(t, inv, filepath.Join("testdata", "examples", name+".hcl"))
		})
	}
}

func TestValidInventories(t *testing.T) {
	cases, err := filepath.Glob("testdata/valid/*/inventory.hcl")
	if err != nil {
		t.Fatal(err)
	}
	if len(cases) == 0 {
		t.Fatal("no cases")
	}
	for _, file := range cases {
		dir := filepath.Dir(file)
		t.Run(filepath.Base(dir), func(t *testing.T) {
			files := make(map[string]*hcl.File)
			inv, lock, diags := loadDisk(t, file, caseOptions(t, dir, files))
			if diags.HasErrors() {
				t.Fatalf("diagnostics:\n%s", render(t, files, diags))
			}
			golden(t, filepath.Join(dir, "want.txt"), []byte(render(t, files, diags)))
			checkResolved(t, inv, filepath.Join(dir, "resolved.hcl"))
			if _, err := os.Stat(filepath.Join(dir, "inventory.lock.hcl")); err == nil {
				want, err := os.ReadFile(filepath.Join(dir, "inventory.lock.hcl"))
				if err != nil {
					t.Fatal(err)
				}
				if diff := cmp.Diff(string(want), string(FormatLock(*lock))); diff != "" {
					t.Errorf("lock file is not canonical (-want +got)\n%s", diff)
				}
			}
		})
	}
}

// caseOptions builds the load options from the optional files in a test case's directory. The file
// "vars" has NAME=VALUE lines, as for -var. The file "env" has environment variables. The files
// "more.hclvars" and "more.json" are variables files.
func caseOptions(t *testing.T, dir string, files map[string]*hcl.File) Options {
	t.Helper()
	opts := Options{Files: files}
	lines := func(name string) []string {
		content, err := os.ReadFile(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			t.Fatal(err)
		}
		return strings.Split(strings.TrimSpace(string(content)), "\n")
	}
	for _, line := range lines("vars") {
		name, value, _ := strings.Cut(line, "=")
		if opts.Vars == nil {
			opts.Vars = make(map[string]string)
		}
		opts.Vars[name] = value
	}
	opts.Env = lines("env")
	for _, name := range []string{"more.hclvars", "more.json"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			opts.VarFiles = append(opts.VarFiles, "/inventories/"+name)
		}
	}
	return opts
}

// TestInvalidInventories compares the diagnostics for each folder with its golden file. Every
// problem class needs a case.
func TestInvalidInventories(t *testing.T) {
	cases, err := filepath.Glob("testdata/invalid/*/inventory.hcl")
	if err != nil {
		t.Fatal(err)
	}
	if len(cases) == 0 {
		t.Fatal("no cases")
	}
	seen := make(map[string]bool)
	for _, file := range cases {
		dir := filepath.Dir(file)
		t.Run(filepath.Base(dir), func(t *testing.T) {
			files := make(map[string]*hcl.File)
			inv, lock, diags := loadDisk(t, file, caseOptions(t, dir, files))
			if len(diags) == 0 {
				t.Fatal("no diagnostics")
			}
			if diags.HasErrors() && (inv != nil || lock != nil) {
				t.Error("an inventory came back beside errors")
			}
			for _, diag := range diags {
				seen[diag.Summary] = true
			}
			golden(t, filepath.Join(dir, "want.txt"), []byte(render(t, files, diags)))
		})
	}
	if t.Failed() || *update {
		return
	}
	// These classes need input that can't be stored in a testdata folder. Other tests cover them.
	elsewhere := map[*problem.Class]bool{problem.FileUnreadable: true, problem.FileTooLarge: true, problem.NestedTooDeep: true, problem.TooMuch: true}
	elsewhere[problem.SinglePoint] = true    // this class is reported only with Options.Availability
	elsewhere[problem.NoNodeForAddon] = true // likewise
	elsewhere[problem.EndOfLife] = true      // this class is reported only with Options.Now
	for _, e := range problem.Classes {
		if !seen[e.Summary] && !elsewhere[e] {
			t.Errorf("no case for %q", e.Summary)
		}
	}
}

func TestProblemClassesAreComplete(t *testing.T) {
	seen := make(map[string]bool)
	for _, e := range problem.Classes {
		if e.Summary == "" || e.Meaning == "" || e.Hint == "" || e.Severity == hcl.DiagInvalid {
			t.Errorf("not explained: %+v", e)
		}
		if seen[e.Summary] {
			t.Errorf("the summary %q occurs twice", e.Summary)
		}
		seen[e.Summary] = true
	}
}

// TestSchema checks that every block is documented, and that every attribute has documentation, an
// example and a type. No attribute may be defined twice.
func TestSchema(t *testing.T) {
	var walk func(where string, b *schema.Block)
	walk = func(where string, b *schema.Block) {
		where += "/" + b.Name
		if b.Doc == "" {
			t.Errorf("%s has no doc", where)
		}
		seen := make(map[string]bool)
		for _, a := range b.Attrs {
			if a.Doc == "" || a.Shown() == "" || a.Kind.Name == "" {
				t.Errorf("%s.%s: doc, example and type are needed", where, a.Name)
			}
			labels := a.Labels
			if len(labels) == 0 {
				labels = []string{""}
			}
			for _, label := range labels {
				if seen[a.Name+" "+label] || seen[a.Name+" "] {
					t.Errorf("%s.%s is defined twice", where, a.Name)
				}
				seen[a.Name+" "+label] = true
			}
		}
		for _, n := range b.Blocks {
			walk(where, n)
		}
	}
	for _, b := range topLevel().Blocks {
		walk("", b)
	}
}

// TestSchemaExamples checks that the documentation examples of blocks and attributes load without
// errors or warnings.
func TestSchemaExamples(t *testing.T) {
	base := func(extra string) string {
		return fmt.Sprintf("cluster \"c\" {\n version = \"1.36.3\"\n}\nhost \"shaolin\" {\n address = \"10.1.0.1\"\n roles = [\"etcd\", \"master\"]\n}\n%s\n", extra)
	}
	for _, b := range topLevel().Blocks {
		if b.Many || b.Name == "cluster" || b.Name == "load_balancer" {
			continue
		}
		t.Run(b.Name, func(t *testing.T) {
			mustLoad(t, base(b.Example))
			for _, a := range b.Attrs {
				if a.Refusal != nil || a.Name == "token_file" || a.Name == "abac_policy_file" || a.Name == "addon" {
					continue // these attributes are valid only together with allow_static_tokens, allow_abac or an addon block
				}
				label := ""
				if b.Label != nil {
					label = map[string]string{"network": `"routes"`, "runtime": `"containerd"`}[b.Name]
				}
				if len(a.Labels) > 0 {
					label = schema.Quoted(a.Labels[0])
				}
				mustLoad(t, base(fmt.Sprintf("%s %s {\n %s = %s\n}", b.Name, label, a.Name, a.Shown())))
			}
		})
	}
}

// UTF-16, byte-order marks and other line endings don't change an inventory's meaning.
func TestEncodingsAndLineEndings(t *testing.T) {
	starter := string(Starter())
	little, big := []byte("\xff\xfe"), []byte("\xfe\xff")
	for _, unit := range utf16.Encode([]rune(starter)) {
		little, big = binary.LittleEndian.AppendUint16(little, unit), binary.BigEndian.AppendUint16(big, unit)
	}
	for name, source := range map[string]string{
		"UTF-16": string(little), "UTF-16, big-endian": string(big), "UTF-8 with a mark": "\ufeff" + starter,
		"Windows": strings.ReplaceAll(starter, "\n", "\r\n"), "old Mac": strings.ReplaceAll(starter, "\n", "\r"),
	} {
		t.Run(name, func(t *testing.T) {
			if got := len(mustLoad(t, source).Hosts); got != 5 {
				t.Errorf("%d hosts, want 5", got)
			}
		})
	}
}

func TestStarterInventoryLoads(t *testing.T) {
	inv := mustLoad(t, string(Starter()))
	if got := len(inv.Hosts); got != 5 {
		t.Errorf("the starter has %d hosts, want 5", got)
	}
}

func TestReferenceIsUpToDate(t *testing.T) {
	for _, b := range topLevel().Blocks {
		if pageOf(b.Name) == "" {
			t.Errorf("the block %s is on no page of the reference: add it to referencePages", b.Name)
		}
	}
	for file, page := range reference() {
		golden(t, "../../docs/reference/"+file, page)
	}
}

func TestDeterminism(t *testing.T) {
	content, err := os.ReadFile("testdata/invalid/ten-mistakes/inventory.hcl")
	if err != nil {
		t.Fatal(err)
	}
	var first string
	for i := range 20 {
		files := make(map[string]*hcl.File)
		_, _, diags := loadText(string(content), Options{Files: files, Vars: map[string]string{"b": "1", "a": "2", "c": "3"}})
		got := render(t, files, diags)
		if i == 0 {
			first = got
		} else if got != first {
			t.Fatalf("run %d differs\n%s", i, cmp.Diff(first, got))
		}
	}
}

func TestUnusableInventoryFiles(t *testing.T) {
	deny := func(path string) ([]byte, error) {
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrPermission}
	}
	for name, tc := range map[string]struct {
		read func(string) ([]byte, error)
		want string
	}{
		"missing":    {virtual{}.read, "File not readable"},
		"unreadable": {deny, "permission denied"},
		"large":      {virtual{testPath: strings.Repeat("#", schema.MaxSource+1)}.read, "File too large"},
		"deep":       {virtual{testPath: "x = " + strings.Repeat("[", 1<<20)}.read, "Nesting too deep"},
		"long":       {virtual{testPath: "locals {\n x = 1" + strings.Repeat("+1", 1<<20) + "\n}"}.read, "Nesting too deep"},
		"templates":  {virtual{testPath: "x = " + strings.Repeat(`"${`, 1<<18)}.read, "Nesting too deep"},
	} {
		t.Run(name, func(t *testing.T) {
			inv, _, diags := Load(testPath, Options{ReadFile: tc.read, HomeDir: "/home/operator"})
			if inv != nil || !strings.Contains(render(t, nil, diags), tc.want) {
				t.Errorf("got %v, want %q", diags, tc.want)
			}
		})
	}
}

// The printed diagnostics stay short, however large or broken the inventory is.
func TestDiagnosticsAreBounded(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	wide := []byte("\xff\xfe")
	for _, r := range string(Starter()) {
		wide = append(wide, byte(r), byte(r>>8))
	}
	var hosts strings.Builder
	for i := range 30000 {
		fmt.Fprintf(&hosts, "host \"H_%d\" {\n address = \"10.%d.%d.300\"\n roles = [\"wrker\"]\n}\n", i, i/250, i%250)
	}
	long := strings.Repeat("x", 10<<20)
	for name, tc := range map[string]struct {
		source, want string
		most         int // maximum size of the output, in bytes
	}{
		"UTF-16, cut off":          {string(wide[:len(wide)-1]), "not UTF-8 text", 600},
		"UTF-16 without a mark":    {string(wide[2:]), "not UTF-8 text", 600},
		"a long line":              {"x = " + long, "Unknown attribute", 2000},
		"a long text":              {string(Starter()) + "\netcd {\n data_dir = \"" + long + "\"\n}\n", "Invalid path", 2000},
		"a long label":             {"host \"" + long + "\" {\n address = 1\n}\n" + string(Starter()), "Invalid name", 8000},
		"a long block":             {long + " {\n}\n" + string(Starter()), "Unknown block", 4000},
		"a long reference":         {string(Starter()) + "\netcd {\n data_dir = var." + long + "\n}\n", "variable", 6000},
		"30,000 hosts":             {string(Starter()) + hosts.String(), "89950 more errors", 40000},
		"a thousand syntax errors": {strings.Repeat("x = = 1\n", 1000), "Invalid expression", 40000},
	} {
		t.Run(name, func(t *testing.T) {
			files := make(map[string]*hcl.File)
			_, _, diags := loadText(tc.source, Options{Files: files})
			got := render(t, files, diags)
			if !strings.Contains(got, tc.want) || len(got) > tc.most {
				t.Errorf("%d bytes, want %q and at most %d:\n%.3000s", len(got), tc.want, tc.most, got)
			}
			var encoded bytes.Buffer
			if err := WriteDiagnosticsJSON(&encoded, diags); err != nil || encoded.Len() > 3*tc.most {
				t.Errorf("%d bytes as JSON (%v)", encoded.Len(), err)
			}
		})
	}
}

// A missing variables file causes only one error. There are no errors about unset variables, and no
// hint about `kinstall init`.
func TestMissingVariablesFile(t *testing.T) {
	_, _, diags := loadText(string(Starter())+"\nvariable \"zone\" {}\nlocals {\n x = var.zone\n}\n", Options{VarFiles: []string{"/nobody.hclvars"}})
	if got := render(t, nil, diags); len(diags) != 1 || !strings.Contains(got, "/nobody.hclvars does not exist") || strings.Contains(got, "init") {
		t.Errorf("got %s", got)
	}
}

func TestUnknownHomeDirectory(t *testing.T) {
	t.Setenv("HOME", "")
	_, _, diags := Load(testPath, Options{ReadFile: virtual{testPath: string(Starter())}.read})
	got := render(t, nil, diags)
	if !strings.Contains(got, "the home directory is not known") || len(diags) > 2 {
		t.Errorf("got %d diagnostics:\n%s", len(diags), got)
	}
}

func TestLock(t *testing.T) {
	lock := Lock{
		Subnets: map[string]netip.Prefix{
			"wudang": netip.MustParsePrefix("10.244.1.0/24"),
			"for":    netip.MustParsePrefix("10.244.0.0/24"),
			"emei.x": netip.MustParsePrefix("10.244.2.0/24"),
		},
		Artifacts: map[string]string{
			"dl.k8s.io/release/v1.36.3/bin/linux/amd64/kubelet": strings.Repeat("0a", 32),
		},
	}
	formatted := FormatLock(lock)
	golden(t, "testdata/lock.hcl", formatted)
	_, got, diags := Load(testPath, Options{HomeDir: "/home/operator", ReadFile: virtual{
		testPath:           string(Starter()),
		LockPath(testPath): string(formatted),
	}.read})
	if len(diags) > 0 {
		t.Fatal(render(t, nil, diags))
	}
	if diff := cmp.Diff(&lock, got, comparers()); diff != "" {
		t.Errorf("lock does not come back (-want +got)\n%s", diff)
	}
	_, empty, _ := loadText(string(Starter()), Options{})
	if diff := cmp.Diff(&Lock{}, empty); diff != "" {
		t.Errorf("lock of an inventory without one (-want +got)\n%s", diff)
	}
	_, got, diags = Load(testPath, Options{HomeDir: "/home/operator", ReadFile: virtual{
		testPath:           string(Starter()),
		LockPath(testPath): string(FormatLock(Lock{})),
	}.read})
	if diff := cmp.Diff(&Lock{}, got); diff != "" || len(diags) > 0 {
		t.Errorf("empty lock does not come back (-want +got)\n%s\n%v", diff, diags)
	}
}

func TestLockPath(t *testing.T) {
	for in, want := range map[string]string{
		"inventory.hcl": "inventory.lock.hcl",
		"x/lab.hcl":     "x/lab.lock.hcl",
		"odd":           "odd.lock.hcl",
	} {
		if got := LockPath(in); got != want {
			t.Errorf("LockPath(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestAPIServerSANs(t *testing.T) {
	inv := mustLoad(t, strings.Replace(string(Starter()), `"local" {}`, `"nginx" { hosts = ["master-3"] }`, 1))
	names, addresses := inv.APIServerSANs(inv.Hosts[0])
	wantNames := []string{"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local", "master-1", "master-3"}
	if diff := cmp.Diff(wantNames, names); diff != "" {
		t.Errorf("names (-want +got)\n%s", diff)
	}
	wantAddresses := []netip.Addr{netip.MustParseAddr("10.96.0.1"), netip.MustParseAddr("192.0.2.11"), netip.MustParseAddr("192.0.2.13")}
	if diff := cmp.Diff(wantAddresses, addresses, comparers()); diff != "" {
		t.Errorf("addresses (-want +got)\n%s", diff)
	}
}

func TestEndpointDefaults(t *testing.T) {
	const one = "cluster \"c\" {\n version = \"1.36.3\"\n %s\n}\nhost \"a\" {\n address = \"10.1.0.1\"\n roles = [\"etcd\", \"master\"]\n}\nhost \"b\" {\n address = \"10.1.0.2\"\n roles = [\"worker\"]\n}\n%s"
	for name, tc := range map[string]struct {
		endpoint, extra string
		want            Endpoint
	}{
		"only control-plane node": {"", "", Endpoint{"10.1.0.1", 6443, netip.MustParseAddr("10.1.0.1")}},
		"balancer":                {"", "load_balancer \"nginx\" {\n hosts = [\"b\"]\n}", Endpoint{"10.1.0.2", 8443, netip.MustParseAddr("10.1.0.2")}},
		"name":                    {`endpoint = "api.example.com:6443"`, "", Endpoint{"api.example.com", 6443, netip.MustParseAddr("10.1.0.1")}},
		"host's name":             {`endpoint = "a:6443"`, "", Endpoint{"a", 6443, netip.MustParseAddr("10.1.0.1")}},
		"outside":                 {"endpoint = \"10.9.9.9:443\"\n cert_sans = [\"10.9.9.9\"]", "", Endpoint{"10.9.9.9", 443, netip.MustParseAddr("10.9.9.9")}},
		"name balanced":           {`endpoint = "api.example.com:8443"`, "load_balancer \"nginx\" {\n hosts = [\"b\"]\n}", Endpoint{"api.example.com", 8443, netip.MustParseAddr("10.1.0.2")}},
		"virtual IP":              {"", "load_balancer \"nginx\" {\n hosts = [\"a\", \"b\"]\n vip = \"10.1.0.40\"\n}", Endpoint{"10.1.0.40", 8443, netip.MustParseAddr("10.1.0.40")}},
		"name of the VIP":         {`endpoint = "api.example.com:8443"`, "load_balancer \"nginx\" {\n hosts = [\"a\", \"b\"]\n vip = \"10.1.0.40\"\n}", Endpoint{"api.example.com", 8443, netip.MustParseAddr("10.1.0.40")}},
	} {
		t.Run(name, func(t *testing.T) {
			inv := mustLoad(t, fmt.Sprintf(one, tc.endpoint, tc.extra))
			if diff := cmp.Diff(tc.want, inv.Cluster.Endpoint, comparers()); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
		})
	}
}

func TestDataDirectory(t *testing.T) {
	grammar := schema.DataDirectory("etcd")
	for _, good := range []string{"/var/lib/etcd", "/var/lib/etcd/data", "/var/lib/etcd2", "/srv/etcd", "/data/etcd", "/mnt/disk/etcd", "/home/etcd/data", "/opt/etcd", "/var/etcd"} {
		if f := grammar(good); f != nil {
			t.Errorf("%s is refused: %s", good, f.Detail)
		}
	}
	for _, bad := range []string{
		"/", "/srv", "/usr/bin", "/usr/local/etcd", "/var/lib", "/var/lib/kubelet", "/var/lib/kinstall/x", "/etc/systemd", "/proc/1", "/boot/efi", "/home/user",
		"/root/etcd", "/run/etcd", "/tmp/etcd", "/opt/cni/bin", "/var/log/etcd", "/srv/../usr", "/srv//x", "/srv/x/", "srv/x", "/srv/a b", "/srv/$x", "/srv/a\n",
	} {
		if grammar(bad) == nil {
			t.Errorf("%q is valid", bad)
		}
	}
}

// The function Count includes the diagnostics that were omitted from a truncated list.
func TestDiagnosticCount(t *testing.T) {
	var text strings.Builder
	text.WriteString("cluster \"c\" {\n version = \"1.36.3\"\n}\n")
	for i := range 200 {
		fmt.Fprintf(&text, "nonsense%d \"x\" {}\n", i)
	}
	_, _, diags := loadText(text.String(), Options{})
	errors, warnings := Count(diags)
	if errors < 200 || errors > 205 || warnings != 0 || len(diags) > problem.MaxDiagnostics+1 {
		t.Errorf("%d errors and %d warnings in %d diagnostics", errors, warnings, len(diags))
	}
}

func TestJSONDiagnostics(t *testing.T) {
	_, _, diags := loadText("cluster \"c\" {\n vresion = \"1.36.3\"\n}\n", Options{})
	var out bytes.Buffer
	if err := WriteDiagnosticsJSON(&out, diags); err != nil {
		t.Fatal(err)
	}
	golden(t, "testdata/diagnostics.json", out.Bytes())
	out.Reset()
	if err := WriteDiagnosticsJSON(&out, nil); err != nil || !strings.Contains(out.String(), "[]") {
		t.Errorf("no diagnostics: %s, %v", out.String(), err)
	}
}

func TestColour(t *testing.T) {
	_, _, diags := loadText("x = 1", Options{})
	var out bytes.Buffer
	if err := WriteDiagnostics(&out, nil, diags, 0, true); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "\x1b[31mError:\x1b[0m") {
		t.Errorf("no colour: %q", out.String())
	}
}

func TestSourceControlCharactersAreEscaped(t *testing.T) {
	files := make(map[string]*hcl.File)
	_, _, diags := loadText("cluster \"c\x1b[2J\" {\n version = \"1.36.3\" # \x1b[31m\n x\x1b = 1 # \u202e\n}\n", Options{Files: files})
	if got := render(t, files, diags); strings.ContainsAny(got, "\x1b\u202e") {
		t.Errorf("escape sequences get through: %q", got)
	}
}

// An inventory of 5,000 hosts loads in reasonable time.
func TestLargeInventory(t *testing.T) {
	inv := mustLoad(t, `
cluster "big" {
  version         = "1.36.3"
  pod_cidr        = "10.128.0.0/11"
  pod_subnet_size = 26
  service_cidr    = "10.64.0.0/12"
}
host "m" {
  address = "10.1.0.1"
  roles   = ["etcd", "master"]
}
host "w" {
  count   = 4999
  address = cidrhost("10.2.0.0/16", count.index + 1)
  roles   = ["worker"]
}
`)
	if len(inv.Hosts) != 5000 || inv.Hosts[4999].Name != "w-4998" {
		t.Errorf("%d hosts, the last %q", len(inv.Hosts), inv.Hosts[len(inv.Hosts)-1].Name)
	}
}

// The output of FormatLock is already formatted the way hclwrite would format it. Special
// characters in keys survive a round trip.
func TestFormatLockIsCanonical(t *testing.T) {
	lock := Lock{
		Subnets:   map[string]netip.Prefix{"a": netip.MustParsePrefix("10.0.0.0/24"), "longer.example.com": netip.MustParsePrefix("10.0.1.0/24")},
		SubnetsV6: map[string]netip.Prefix{"a": netip.MustParsePrefix("fd00::/64")},
		Artifacts: map[string]string{"${b}\"é\n%{x": strings.Repeat("0", 64), `back\slash`: strings.Repeat("1", 64), "/on/the/operators/disk": strings.Repeat("2", 64)},
	}
	text := FormatLock(lock)
	if diff := cmp.Diff(string(hclwrite.Format(text)), string(text)); diff != "" {
		t.Errorf("not canonical (-want +got):\n%s", diff)
	}
	file, diags := hclsyntax.ParseConfig(text, "lock", hcl.InitialPos)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	attributes, _ := file.Body.JustAttributes()
	for name, want := range map[string]map[string]string{
		"subnets": {"a": "10.0.0.0/24", "longer.example.com": "10.0.1.0/24"}, "subnets_v6": {"a": "fd00::/64"},
		"artifacts": {"${b}\"é\n%{x": strings.Repeat("0", 64), `back\slash`: strings.Repeat("1", 64)},
	} {
		value, _ := attributes[name].Expr.Value(nil)
		got := map[string]string{}
		for key, v := range value.AsValueMap() {
			got[key] = v.AsString()
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
