package e2e

import (
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// corefile is the made-up path under which rendered.files stores the Corefile. The real Corefile is
// in a ConfigMap, not in a file on a host.
const corefile = "/Corefile"

// The type rendered holds the files that kinstall writes on a host.
type rendered struct {
	host  string            // the inventory and host, such as "inventories/large.hcl/worker003"
	name  string            // the host name, such as "worker003"
	files map[string]string // the content of each file, by path
}

// renderedHosts compiles many inventories and returns the files of all their hosts. The inventories
// are the examples, the golden test cases of package plan, this package's test inventories, and one
// for each pod network.
func renderedHosts(t *testing.T, ca *office) []rendered {
	t.Helper()
	var hosts []rendered
	inventories := everyInventory(t)
	for _, name := range slices.Sorted(maps.Keys(inventories)) {
		inv := inventories[name]
		digests := map[string]string{}
		for _, release := range plan.Releases(inv) {
			digests[release.Location] = strings.Repeat("0", 64)
		}
		files := map[string][]byte{}
		for _, path := range plan.OperatorFiles(inv) {
			files[path] = operatorContent(ca, path)
		}
		p, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{GracefulShutdown: true}, digests), nil, noCAs{}, files)
		if diags.HasErrors() {
			t.Fatalf("%s: %v", name, diags)
		}
		byHost := map[string]map[string]string{}
		add := func(host, path, content string) {
			if byHost[host] == nil {
				byHost[host] = map[string]string{}
			}
			byHost[host][path] = content
		}
		for _, step := range p.Steps {
			switch r := step.Resource.(type) {
			case resource.File:
				add(step.Host, r.Path, r.Content)
			case resource.StaticPod:
				add(step.Host, r.Path, r.Manifest)
			case resource.EncryptionConfig:
				content, err := r.Keyring.Render(func(string) ([]byte, error) { return make([]byte, 32), nil })
				if err != nil {
					t.Fatalf("%s: %s: %v", name, step.ID(), err)
				}
				add(step.Host, r.Path, string(content))
			case resource.Object:
				if r.Kind == "ConfigMap" && r.Name == "coredns" {
					var config corev1.ConfigMap
					if err := yaml.UnmarshalStrict(r.Manifest, &config); err != nil {
						t.Fatalf("%s: %s: %v", name, step.ID(), err)
					}
					add(step.Host, corefile, config.Data["Corefile"])
				}
			}
		}
		for _, host := range slices.Sorted(maps.Keys(byHost)) {
			hosts = append(hosts, rendered{name + "/" + host, host, byHost[host]})
		}
		// Also add the temporary load balancer configurations that a rolling update uses to drain
		// one server.
		for _, step := range p.Steps {
			if step.Rollout == nil {
				continue
			}
			for _, drain := range step.Rollout.Drains {
				files := maps.Clone(byHost[drain.Host])
				files[drain.File.Path] = string(drain.Without)
				hosts = append(hosts, rendered{fmt.Sprintf("%s/%s while %s is changed", name, drain.Host, step.Host), drain.Host, files})
			}
		}
	}
	return hosts
}

// everyInventory loads all inventories and returns them by name. It replaces each inventory's
// Kubernetes version with the lab's version, because the lab has no binaries for other versions.
func everyInventory(t *testing.T) map[string]*inventory.Inventory {
	t.Helper()
	all := map[string]*inventory.Inventory{}
	operator, err := inventory.ReadFile(operatorPart) // the inventories in testdata are incomplete without this fragment
	if err != nil {
		t.Fatal(err)
	}
	version := regexp.MustCompile(`(version\s*= )"1\.[0-9]{2}\.[0-9]+"`)
	load := func(name, path string, edit *strings.Replacer) {
		inv, _, diags := inventory.Load(path, inventory.Options{HomeDir: "/home/user", Env: []string{"KINSTALL_VAR_lab=/lab", "KINSTALL_VAR_mirror=/mirror"}, ReadFile: func(file string) ([]byte, error) {
			if strings.HasSuffix(file, ".lock.hcl") {
				return nil, fs.ErrNotExist
			}
			content, err := inventory.ReadFile(file)
			if filepath.Dir(path) == "testdata" {
				content = append(content, operator...)
			}
			return []byte(edit.Replace(version.ReplaceAllString(string(content), `$1"`+components.Default().Kubernetes+`"`))), err
		}})
		if diags.HasErrors() {
			t.Fatalf("%s: %v", path, diags)
		}
		all[name] = inv
	}
	for _, pattern := range []string{"../inventories/*.hcl", "../inventories/vagrant/inventory.hcl", "../plan/testdata/compile/*/inventory.hcl", "testdata/*.hcl"} {
		paths, err := filepath.Glob(pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("%s: no inventories (%v)", pattern, err)
		}
		for _, path := range paths {
			content, err := inventory.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(content), "\ncluster \"") { // skip the fragments, which have no cluster block
				load(strings.TrimPrefix(path, "../"), path, strings.NewReplacer())
			}
		}
	}
	for _, network := range networkCases() {
		edit := network.block
		if network.proxy != "" {
			edit += fmt.Sprintf("\nkube_proxy {\n  mode = %q\n}", network.proxy)
		}
		load(network.name, "testdata/networks.hcl", strings.NewReplacer(routesBlock, edit))
	}
	return all
}

// noCAs is an empty pki directory, as it is before the first apply.
type noCAs struct{}

func (noCAs) Certificate(string) []byte                             { return nil }
func (noCAs) SHA256(string, resource.Part) string                   { return "" }
func (noCAs) Chain(string) []byte                                   { return nil }
func (noCAs) Encrypted(string) bool                                 { return false }
func (noCAs) Stage(string) resource.Stage                           { return "" }
func (noCAs) Exists(string) bool                                    { return false }
func (noCAs) EncryptionKeys() map[string]resource.EncryptionKeyFile { return nil }

// operatorContent returns sample content for a local file that an inventory references.
func operatorContent(ca *office, path string) []byte {
	switch filepath.Ext(path) {
	case ".pem", ".crt":
		return ca.certPEM()
	case ".kubeconfig":
		return []byte(`apiVersion: v1
kind: Config
clusters: [{name: webhook, cluster: {server: "https://10.0.0.1"}}]
users: [{name: apiserver, user: {token: secret}}]
contexts: [{name: webhook, context: {cluster: webhook, user: apiserver}}]
current-context: webhook
`)
	}
	return []byte("text\n")
}
