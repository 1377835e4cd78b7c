package review

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
)

func comment(t testing.TB, r Request) string {
	result, err := Compare(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if result.Diags.HasErrors() {
		err = render.MarkdownErrors(&out, inventory.JSONDiagnostics(result.Diags))
	} else {
		err = render.Markdown(&out, result.Document(), render.Options{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.NewReplacer(`\`, "", "<!-- -->", "").Replace(out.String())
}

// TestComment checks what a reviewer reads. In the wanted lines, ! begins a text that must be absent.
func TestComment(t *testing.T) {
	const (
		worker   = `add 'host "w" {\naddress = "10.0.0.2"\nroles = ["worker"]\n}'; `
		upgrade  = "sed -i s/1.36.3/1.37.3/ inventory.hcl"
		edit     = "grep -rl --exclude-dir=.git one . | xargs sed -i s/one/two/g"
		hook     = `echo '{apiVersion: batch/v1, kind: Job, metadata: {name: migrate, annotations: {helm.sh/hook: pre-upgrade}}, spec: {template: {spec: {containers: [{image: one}]}}}}'`
		variable = `echo '{apiVersion: apps/v1, kind: Deployment, metadata: {name: d, namespace: default}, spec: {template: {spec: {containers: [{env: [{name: MODE, value: one}]}]}}}}'`
		private  = `add 'step "s" {\nfiles = { "/opt/a" = "a" }\nmode = "0700"\n}'; `
		role     = `chart; echo '{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: r, labels: {v: "{{ .Chart.Version }}"}}, rules: [{verbs: [one]}]}' >c/templates/r.yaml`
	)
	for name, c := range map[string]struct{ committed, changed, want string }{
		"silent settings": {"", `add 'artifacts { source = "https://m.example.com/k" }\nssh {\nbastion { address = "gate.example.com" }\n}\nrollout {\ndrain = false\ncheck "c" { run = "echo as-root" }\n}'`,
			`"https://m.example.com/k"; takes effect at the next download|"gate.example.com"|rollout.drain from true to false|+ echo as-root|[trust-sources]|[trust-root]|!No changes`},
		"a guarded script":         {`add 'step "s" {\nrun = "mkdir /one"\ncreates = "/srv"\n}'`, edit, "- mkdir /one\n  + mkdir /two|on new hosts|[trust-root]"},
		"a minor upgrade":          {worker, upgrade, "Upgrades Kubernetes from 1.36.3 to 1.37.3.|Drains 2 nodes, one at a time: cp, w.|!00000000|!trust-"},
		"without drains":           {worker + "add 'rollout { drain = false }'", upgrade, "Does not drain the nodes cp, w"},
		"a new worker":             {"", worker, "Adds the worker w (10.0.0.2).|!ExecStart|!trust-"},
		"a removed worker":         {worker, `sed -i '/"w"/,$d' inventory.hcl`, "Removes the host w.|Drains the node w."},
		"a random value":           {`chart; object ConfigMap a 'data: {a: "id = {{ randAlpha 8 }}\nopen = one\n"}' >c/templates/a.yaml`, edit, "id = (known after apply)|+     open = two"},
		"an upgrade's Job":         {"chart", `(echo '{{ if .Release.IsUpgrade }}'; ` + hook + `; object ServiceAccount migrator; echo '{{ end }}') >c/templates/u.yaml`, "runs the hook Job migrate|/migrator"},
		"an edited hook":           {"chart; " + hook + " >c/templates/u.yaml", edit, "- image: one|- image: two"},
		"a failing upgrade":        {"chart", `echo '{{ if .Release.IsUpgrade }}{{ fail "no way" }}{{ end }}' >c/templates/u.yaml`, "Problems|no way"},
		"a chart's version":        {role, "sed -i s/1.0.0/1.0.1/ c/Chart.yaml", "Upgrades the chart c from 1.0.0 to 1.0.1|!trust-"},
		"a chart's role":           {role, edit, "Role r of the add-on c [trust-access]"},
		"after a handover":         {`object ConfigMap one >m.yaml; add 'addon "m" {\nmanifests = ["m.yaml"]\ninstall_once = true\n}'`, edit, "+   name: two|!No changes"},
		"a mirror":                 {`add 'runtime "containerd" {\nregistry "docker.io" {\nmirrors = ["https://one.example.com"]\nusername = "one-canary"\npassword_file = "p"\n}\n}'`, edit, "https://two.example.com|!canary"},
		"a secret in a flag":       {`add 'api_server { env = { TOKEN = "one-canary" } }\nstep "s" { run = "curl https://me:one-canary@one.example.com" }'`, edit, "api_server.env.TOKEN|@two.example.com|!canary"},
		"network policies":         {"", "sed -i 's/routes\" {}/routes\" { policies = true }/' inventory.hcl", "kube-router|!Removes"},
		"a warning":                {"", `add 'host "cp2" {\naddress = "10.0.0.2"\nroles = ["etcd", "control-plane"]\n}'`, "**Warnings**"},
		"an invalid change":        {"", "add 'dns { replica = 3 }'", "inventory.hcl:8: Unknown attribute"},
		"a repair":                 {"add 'dns { replica = 3 }'", "sed -i s/replica/replicas/ inventory.hcl", "HEAD:inventory.hcl:8: OLD is invalid|The new inventory is valid|!No changes"},
		"a failed repair":          {"add 'dns { replica = 3 }'", "sed -i s/replica/replicas/ inventory.hcl; manifest m.yaml", "**Errors|m.yaml"},
		"CR line ends":             {"manifest m.yaml; (object ConfigMap a; object ConfigMap b) >m.yaml", `sed -zi 's/\n/\r/g' m.yaml`, "No changes."},
		"UTF-16":                   {"manifest m.yaml; (object ConfigMap a; object ConfigMap b) >m.yaml", `(printf '\377\376'; sed -z 's/./&\x00/g' m.yaml) >u; mv u m.yaml`, "No changes."},
		"an ignored manifest":      {"manifest m.yaml", "object ConfigMap a >m.yaml", "**Errors|second checkout"},
		"a signer's files":         {`add 'pki {\nsigner "command" { command = ["sh", "-c", "./sign.sh token"] }\n}'; echo one >sign.sh; echo one-canary >token`, edit, "+ two|the file token|[trust-workstation]|!canary"},
		"deleted host keys":        {`add 'ssh { known_hosts = "keys" }'; echo one >keys`, "rm keys", "- one"},
		"a hook's variable":        {"chart; " + hook + " | sed 's/image: one/env: [{name: A, value: one}]/' >c/templates/u.yaml", edit, "(sensitive, after)"},
		"a variable":               {"manifest m.yaml; " + variable + " >m.yaml", edit, "(sensitive, after)|Updates the pods of Deployment"},
		"a chart's variable":       {"chart; " + variable + " >c/templates/d.yaml", edit, "(sensitive, after)|Updates the pods of Deployment"},
		"a chart's password":       {`chart; sed -i 's/chart = "c"/\n&\nvalues = { password = "one-canary" }\n/' inventory.hcl; object ConfigMap a 'data: {b: "{{ .Values.password }}"}' >c/templates/a.yaml`, edit, "b: (sensitive, after)|!canary"},
		"a Pod Security level":     {`manifest m.yaml; echo '{apiVersion: v1, kind: Namespace, metadata: {name: a, labels: {pod-security.kubernetes.io/enforce: one}}}' >m.yaml`, edit, "Namespace a of the add-on m [trust-access]"},
		"the order of steps":       {`add 'step "one" { run = "true" }\nstep "b" { run = "true" }'`, `sed -i '/"one"/d' inventory.hcl; add 'step "one" { run = "true" }'`, `the order of steps from ["one","b"] to ["b","one"]; takes effect on new hosts|[trust-root]`},
		"a removed step":           {`add 'step "one" { run = "true" }\nstep "b" { run = "true" }'`, `sed -i '/"one"/d' inventory.hcl`, `Removes step "one"; takes effect on new hosts|!order`},
		"a renamed add-on":         {"object ConfigMap a >m.yaml; manifest m.yaml", `sed -i 's/^addon "m"/addon "n"/' inventory.hcl`, `Removes the block addon "m"|Adds the add-on n|!later edit`},
		"a pool's first batch":     {`add 'pool "p" {\n}\nhost "w" {\naddress = "10.0.0.2"\nroles = ["worker"]\npool = "p"\n}'`, `sed -i '/^pool "p"/a batch = "2"' inventory.hcl`, `pool "p".batch|!pool of w`},
		"an aggregated role":       {role, `sed -i 's|labels: {|&rbac.authorization.k8s.io/aggregate-to-view: "true", |' c/templates/r.yaml`, "[trust-access]"},
		"a command after a secret": {`add 'step "s" { run = "TOKEN=canary echo one; A_TOKEN=$(cat /one) true" }'`, edit, "echo two|$(cat /two)|!canary"},
		"secrets in headers":       {"", `add 'step "s" { run = "curl -H \\"Authorization: Token canary\\" a" }\nruntime "containerd" { settings = { a = { header = { B = ["canary"] } } } }'`, "header.B|!canary"},
		"a secret in JSON":         {"", `add 'variable "v" {\nsensitive = true\ndefault = "a&canary"\n}\nstep "s" { run = jsonencode([var.v]) }'`, "(sensitive)|!canary"},
		"a file that was private":  {private + "echo canary >a", "sed -i s/0700/0755/ inventory.hcl; echo b >a", "+ b|!canary"},
		"a delete hook":            {"chart; " + hook + " | sed s/upgrade/delete/ >c/templates/u.yaml", edit, "- image: two|when the add-on is removed"},
		"a role in a hook":         {role + "; sed -i 's|labels|annotations: {helm.sh/hook: pre-upgrade}, &|' c/templates/r.yaml", edit, "the hooks of the add-on c [trust-access]"},
		"a label starts a script":  {`add 'step "s" {\nrun = "sync"\nlabels = { a = "b" }\n}'`, `sed -i '/^host/a labels = { a = "b" }' inventory.hcl`, `step "s" runs now on cp [trust-root]`},
		"a host without the proxy": {`add 'runtime "containerd" {\nproxy { http = "http://a.example:1" }\n}'`, `sed -i '/^host/a runtime {\nproxy {}\n}' inventory.hcl`, "[trust-sources]"},
		"a handover":               {"object ConfigMap a >m.yaml; manifest m.yaml", `sed -i 's/^addon.*/removed "m" {}/' inventory.hcl`, "deletes none of its objects"},
		"a renamed file":           {"object ConfigMap a >one.yaml; manifest one.yaml", "mv one.yaml two.yaml; " + edit, "No changes."},
		"an empty folder":          {"", "mkdir -p m/sub; manifest m", "the folder has no .yaml"},
		"a chart's limit":          {`chart; echo 'kubeVersion: "<1.37"' >>c/Chart.yaml`, upgrade, "Chart not usable|it requires Kubernetes"},
		"the Corefile":             {`add 'dns { plugins = "rewrite name one.example a.example" }'`, edit, "-         rewrite name one|+         rewrite name two|Updates the pods of Deployment kube-system/coredns"},
		"a first plugin":           {"", `add 'dns { plugins = "log" }'`, "replaces coredns\n"},
		"a kustomize hash":         {"kustomization 'configMapGenerator: [{name: a, literals: [a=one]}]'", edit, "-   a: one\n  +   a: two"},
		"a generated Secret":       {"kustomization 'secretGenerator: [{name: a, literals: [a=one]}]'", edit, "replaces a-|!objects-deleted"},
		"its new name":             {"kustomization 'secretGenerator: [{name: one, literals: [a=b]}]'", edit, "[objects-deleted]"},
		"a dated Secret":           {"object Secret a-202611 >m.yaml; manifest m.yaml", "sed -i s/202611/202612/ m.yaml", "[objects-deleted]"},
		"a large file":             {private + "echo >a", "truncate -s 20M a", "larger than 16 MiB"},
		"a committed secret":       {private, "echo >a; git add a", "!No changes"},
		"a long diff":              {`add 'step "s" { files = { "/opt/a" = "a", "/opt/b" = "b" } }'; echo >a; echo one >b`, "seq 20000 >a; " + edit, "(diff omitted)|+ two"},
		"an administrator":         {`add 'authorization { administrators = ["anna", "one"] }'`, edit, `gets "two" and loses "one" [trust-access]`},
		"a host key":               {`add 'ssh { known_hosts = "keys" }'; echo '10.0.0.1 ssh-ed25519 one' >keys`, edit, "+ 10.0.0.1 ssh-ed25519 two|[trust-keys]"},
		"unchanged paths":          {`add "ssh {\nknown_hosts = \"keys\"\nkey_files = [\"../key\", \"/etc/key\", \"$PWD/key\"]\n}"`, "echo a >keys", "No changes."},
		"a certificate":            {"", `sed -i 's/{ version = "1.36.3" }/{\nversion = "1.36.3"\ncert_sans = ["a.example"]\n}/' inventory.hcl`, "valid         (unknown)"},
		"a pod's inputs":           {"", `add 'admission {\npod_security { enforce = "restricted" }\n}'`, "inputs: (known after apply)"},
	} {
		t.Run(name, func(t *testing.T) {
			r := repository(t, c.committed, c.changed)
			r.Now = time.Date(2026, time.May, 1, 0, 0, 0, 0, time.UTC)
			got := comment(t, r)
			for want := range strings.SplitSeq(c.want, "|") {
				if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
					t.Errorf("want %q in:\n%s", want, got)
				}
			}
			r.Now = r.Now.Add(50 * time.Hour)
			if diff := cmp.Diff(got, comment(t, r)); diff != "" {
				t.Errorf("a later run differs:\n%s", diff)
			}
		})
	}
}

func TestVarFilesInOneCheckout(t *testing.T) {
	r := repository(t, `add 'variable "n" {}\ndns { replicas = var.n }'; for n in 2 5; do mkdir $n; cp inventory.hcl $n; echo "n = $n" >$n/v.hcl; done`, "")
	t.Chdir(filepath.Dir(r.New))
	r.Old, r.New, r.VarFiles = "2/inventory.hcl", "5/inventory.hcl", []string{"5/v.hcl"}
	if got := comment(t, r); !strings.Contains(got, "dns.replicas from 2 to 5") {
		t.Error(got)
	}
}
