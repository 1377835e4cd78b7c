package review

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/render"
)

const base = `
cluster "prod" { version = "1.36.3" }
network "routes" {}
host "cp" {
  address = "10.0.0.1"
  roles   = ["etcd", "control-plane", "worker"]
}
`

// helpers are shell functions for the scripts of the tests.
const helpers = `
add() { printf '%b\n' "$1" >>inventory.hcl; }
object() { printf -- '---\n{apiVersion: v1, kind: %s, metadata: {name: %s, namespace: default}, %s}\n' "$1" "$2" "$3"; }
chart() { mkdir -p c/templates; printf 'apiVersion: v2\nname: c\nversion: 1.0.0\n' >c/Chart.yaml; add 'addon "c" { chart = "c" }'; }
manifest() { add "addon \"m\" { manifests = [\"$1\"] }"; }
kustomization() { mkdir -p k; echo "$1" >k/kustomization.yaml; manifest k; }
commit() { git -c user.name=test -c user.email=test@example.com commit -qm old; }
copies() { seq -f "100644 $(head -c "$2" /dev/zero | git hash-object -w --stdin)	z%06g" "$1" | git update-index --index-info; commit; }
encrypted() { object Secret s "stringData: {a: 'ENC[AES256_GCM,data:$1,type:str]'}, sops: {mac: x}"; }
`

// repository commits the result of one script, and then runs another. Beside it is a folder "outside".
func repository(t testing.TB, committed, changed string) Request {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	shell := exec.Command("sh", "-ec", helpers+`mkdir outside repo; object ConfigMap canary >outside/m.yaml; echo 'resources: [m.yaml]' >outside/kustomization.yaml
cd repo; printf %s "$0" >inventory.hcl; git init -q; cp ../outside/m.yaml .git
`+committed+"\ngit add -A; commit\n"+changed, base)
	shell.Dir, shell.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null")
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return Request{Old: "HEAD", New: filepath.Join(dir, "repo", "inventory.hcl"), Now: time.Now()}
}

func output(t testing.TB, r Request) string {
	result, err := Compare(t.Context(), r)
	if err != nil {
		return err.Error()
	}
	if result.Diags.HasErrors() {
		return fmt.Sprint(result.Diags.Errs())
	}
	var out strings.Builder
	if render.Text(&out, result.Document(), render.Options{}) != nil {
		t.Fatal("not printed")
	}
	return out.String() + fmt.Sprint(result.Incomplete)
}

func TestCompare(t *testing.T) {
	const random = `chart; object Secret s 'stringData: {a: x{{ randAlpha 9 }} }' >c/templates/s.yaml`
	const remote = `add 'addon "r" {\nrepository = "https://127.0.0.1:1"\nchart = "r"\nversion = "1.0.0"\n}'`
	// Without the built-in schema, a patch replaces the list of containers.
	const schema = `kustomization '{resources: [a.yaml], patches: [{path: b.yaml}], openapi: {path: s.json}}'; echo '{"definitions": {}}' >k/s.json
for name in a b; do object Pod p "spec: {containers: [{name: $name, image: i}]}" >k/$name.yaml; done`
	const keyFile = `add 'encryption {\nkey = "one"\nkey_file = "key"\n}'`
	for name, c := range map[string]struct{ committed, changed, want string }{
		"nothing":                  {"", "", "No changes."},
		"a link inside":            {`mkdir base; ln -s base inventory.d; echo 'kubelet { settings = { maxPods = 50 } }' >base/k.hcl`, "sed -i s/50/60/ base/k.hcl", "+ maxPods: 60"},
		"a skipped version":        {"sed -i s/1.36.3/1.35.4/ inventory.hcl", "sed -i s/1.35.4/1.37.3/ inventory.hcl", "must be fixed"},
		"another name":             {"", "sed -i s/prod/test/ inventory.hcl", "must be fixed"},
		"a manifest":               {"manifest m.yaml; object ConfigMap a 'data: {a: old}' >m.yaml", "sed -i s/old/new/ m.yaml", "+   a: new"},
		"a removed claim":          {"chart; object PersistentVolumeClaim a >c/templates/a.yaml", "object ConfigMap a >c/templates/a.yaml", "[addon-data-kept]"},
		"an uninstallation":        {"chart; object Secret a >c/templates/a.yaml", "sed -i /addon/d inventory.hcl", "[objects-deleted]"},
		"a random chart":           {random, "", "No changes."},
		"its upgrade":              {random, "sed -i s/1.0.0/1.0.1/ c/Chart.yaml", "[secrets-regenerated]"},
		"any file of a chart":      {random, "touch c/README", "~ release default/c"},
		"beside a git base":        {"mkdir b; touch b/a.yaml; kustomization 'resources: [\"https://127.0.0.1:1/a/b.git\", ../b]'", "echo >b/a.yaml", "need a download: m"},
		"behind a link":            {"mkdir -p x/k x/b; ln -s x/k k; touch x/b/a.yaml; kustomization 'resources: [\"https://127.0.0.1:1/a/b.git\", ../b]'", "echo >x/b/a.yaml", "need a download: m"},
		"a removed schema":         {schema, "sed -i 's/, openapi: {path: s.json}//' k/kustomization.yaml", "~ object v1/Pod/default/p"},
		"an ambiguous revision":    {"", "git update-ref refs/tags/HEAD HEAD", "the revision is ambiguous"},
		"too many files":           {"", "copies 100001 1", "more than 100000 files"},
		"too many bytes":           {"", "copies 301 1048576", "or 300 MiB"},
		"a newly encrypted object": {"manifest s.yaml; object Secret s >s.yaml", "encrypted a | sed \"s/Secret/'ENC[AES256_GCM,type:str]'/\" >s.yaml", "The effect of the changes is unknown."},
		"a drain":                  {"sed -i '/^host/a state = \"cordoned\"' inventory.hcl", "sed -i s/cordoned/drained/ inventory.hcl", "its pods would be evicted"},
		"its checks":               {`sed -i '/^host/a state = "cordoned"' inventory.hcl; printf 'rollout {\ncheck "pool" { run = "zpool status" }\n}\n' >>inventory.hcl`, "sed -i s/cordoned/drained/ inventory.hcl", "zpool status"},
		"an architecture":          {"", "sed -i '/^host/a architecture = \"arm64\"' inventory.hcl", "must be fixed"},
		"an image archive":         {`touch a.tar; add 'artifacts { images = { "r.example/a:1" = "a.tar" } }'`, "", "No changes."},
		"a large image archive":    {`truncate -s 17M a.tar; add 'artifacts { images = { "r.example/a:1" = "a.tar" } }'`, "echo >>a.tar", "[trust-sources]"},
		"a remote chart":           {remote, "", "assumed to stay the same: r."},
		"its version":              {remote, "sed -i s/1.0.0/1.0.1/ inventory.hcl", "need a download: r"},
		"an encrypted file":        {"manifest s.yaml; encrypted a >s.yaml", "encrypted b >s.yaml", "than shown: s.yaml"},
		"its object":               {"manifest s.yaml; encrypted a >s.yaml", "encrypted b >s.yaml", "~ object v1/Secret/default/s"},
		"a missing secret":         {keyFile, "", "No changes."},
		"an ignored secret":        {keyFile, "head -c 32 /dev/urandom | base64 >key", "No changes."},
		"a secret variable":        {`add 'variable "v" { sensitive = true }'`, "", "No changes."},
		"a first pull request":     {"mv inventory.hcl ..; touch README", "mv ../inventory.hcl .", "first installation"},
		"its chart":                {"mv inventory.hcl ..; touch README", "mv ../inventory.hcl .; " + random, "Helm releases: default/c"},
		"its remote chart":         {"mv inventory.hcl ..; touch README", "mv ../inventory.hcl .; " + remote, "need a download: r"},
		"a second cluster":         {"mv inventory.hcl other.hcl", "sed s/prod/test/ other.hcl >inventory.hcl", "first installation"},
		"a copied inventory":       {"mv inventory.hcl other.hcl", "cp other.hcl inventory.hcl", "other.hcl may describe"},
		"all hosts replaced":       {"", "sed -i 's/cp/other/; s/0.0.1/0.0.2/' inventory.hcl", "# host other"},
		"a moved inventory":        {"mv inventory.hcl other.hcl", "sed s/prod/test/ other.hcl >inventory.hcl; rm other.hcl", "other.hcl may describe"},
		"a file called HEAD":       {"", "sed -i s/1.36.3/1.36.4/ inventory.hcl; cp inventory.hcl HEAD", "Upgrade of"},
	} {
		t.Run(name, func(t *testing.T) {
			r := repository(t, c.committed, c.changed)
			t.Chdir(filepath.Dir(r.New))
			if got := output(t, r); !strings.Contains(got, c.want) {
				t.Errorf("want %q in:\n%s", c.want, got)
			}
		})
	}
}

func TestStrangersBranch(t *testing.T) {
	for _, script := range []string{
		`add 'locals { a = file("../outside/m.yaml") }'`, `add 'locals { a = file(".git/m.yaml") }'`, `add 'locals { a = file("~/m.yaml") }'`,
		"mkdir pki; cp .git/m.yaml pki/etcd-ca.key; manifest pki/etcd-ca.key", "ln -sf ../outside/m.yaml inventory.hcl", "ln -s ../outside/m.yaml inventory.lock.hcl",
		"ln -s ../outside inventory.d", "manifest $PWD/../outside", "mkdir m; ln -s ../../outside/m.yaml m; manifest m", "mkfifo m.yaml; manifest m.yaml",
		"truncate -s 1T m.yaml; manifest m.yaml", "kustomization 'resources: [../../outside]'", "chart; ln -s ../../../outside/m.yaml c/templates", "chart; ln -s ../.git c/files",
		`chart; sed -i 's|{ chart = "c" }|{\nchart = "c"\nvalues_files = ["../outside/m.yaml"]\n}|' inventory.hcl`, `add 'audit { policy_file = "../outside/m.yaml" }'`,
	} {
		if got := output(t, repository(t, "", script)); !strings.Contains(got, "diff reads nothing") || strings.Contains(got, "canary") {
			t.Errorf("%s:\n%s", script, got)
		}
	}
}

func TestDownloadNeedsTheFlag(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1); r.URL.Path == "/m.yaml" {
			fmt.Fprintln(w, "{apiVersion: v1, kind: ConfigMap, metadata: {name: downloaded}}")
			return
		}
		if r.URL.Path == "/org/page.git" {
			fmt.Fprintln(w, "<html>\n<title>org/page: a: b</title>")
			return
		}
		if http.NotFound(w, r); strings.HasPrefix(r.UserAgent(), "git") {
			t.Error("git was started")
		}
	}))
	defer server.Close()
	for path, want := range map[string]string{"/m.yaml": "/downloaded", "/org/repo.git//base": "need a download", "/org/page.git": "need a download"} {
		r, before := repository(t, "", "kustomization 'resources: [\""+server.URL+path+"\"]'"), requests.Load()
		if got := output(t, r); requests.Load() > before || !strings.Contains(got, "need a download") {
			t.Errorf("%s, after %d requests: %s", path, requests.Load(), got)
		}
		r.Download = true
		if got := output(t, r); !strings.Contains(got, want) {
			t.Errorf("%s: %s", path, got)
		}
	}
}

func TestDownloadSendsNoLogin(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1); r.Header.Get("Authorization") != "" {
			t.Errorf("%s got a login", r.URL)
		}
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer server.Close()
	r := repository(t, "", fmt.Sprintf(`echo '{"auths": {"%s": {"auth": "YTpi"}}}' >config.json
add 'addon "r" {\nrepository = "oci://%[1]s/charts"\nchart = "r"\nversion = "1.0.0"\n}'`, server.Listener.Addr()))
	t.Setenv("DOCKER_CONFIG", filepath.Dir(r.New))
	t.Setenv("HELM_REGISTRY_CONFIG", filepath.Join(filepath.Dir(r.New), "config.json"))
	r.Download = true
	if got := output(t, r); requests.Load() < 2 { // the first request only gets the challenge
		t.Errorf("%d requests: %s", requests.Load(), got)
	}
}

func TestLimits(t *testing.T) {
	endless := func() error { <-t.Context().Done(); return nil }
	if err := limited(t.Context(), time.Millisecond, endless); !strings.Contains(fmt.Sprint(err), "takes longer than") {
		t.Errorf("got %v", err)
	}
	t.Cleanup(runtime.GC)
	defer runtime.KeepAlive(make([]byte, maxMemory))
	if err := limited(t.Context(), time.Minute, endless); !strings.Contains(fmt.Sprint(err), "GiB of memory") {
		t.Errorf("got %v", err)
	}
}

func BenchmarkDiff(b *testing.B) {
	for _, hosts := range []int{50, 100, 200} {
		b.Run(fmt.Sprint(hosts), func(b *testing.B) {
			r := repository(b, fmt.Sprintf(`add 'host "w" {\ncount = %d\naddress = "10.0.1.${count.index + 1}"\nroles = ["worker"]\n}'`, hosts-1), "add 'kubelet { settings = { maxPods = 50 } }'")
			for b.Loop() {
				if got := output(b, r); !strings.Contains(got, fmt.Sprint(hosts, " to restart")) {
					b.Fatal(got)
				}
			}
		})
	}
}
