package convert

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// An expectation holds values that a rendered manifest or configuration file must have.
type expectation struct {
	host, path, prefix string
	values             leaves
}

// Verify renders the inventory for the absolute path file. It loads and compiles the inventory, and
// adds a finding for each value that is rejected or that differs from the running cluster. The
// options' ReadFile reads the files that the settings refer to. The store must be empty.
func (r *Result) Verify(file string, options inventory.Options, store plan.Authorities) {
	if r.tree == nil {
		return
	}
	own := options.ReadFile
	options.ReadFile = func(name string) ([]byte, error) {
		relative, _ := filepath.Rel(filepath.Dir(file), name)
		generated, ok := r.Files[relative]
		switch {
		case name == file:
			return r.Inventory, nil
		case name == inventory.LockPath(file):
			return nil, fs.ErrNotExist
		case ok:
			return generated.Content, nil
		}
		return own(name)
	}
	inv := r.load(file, options)
	if inv == nil {
		return
	}
	r.PKIDir = inv.PKI.Dir
	if inv.BalancesLocally() {
		r.note("The takeover installs HAProxy on every node, through which the node reaches all API servers (load_balancer \"local\").")
	}
	r.Lock = inventory.FormatLock(plan.ProposeLock(inv, inventory.Lock{}, nil))

	// Compile only what was generated. Add-ons from the settings may need downloads.
	inv.Addons = nil
	files := map[string][]byte{}
	for _, name := range plan.OperatorFiles(inv) {
		content, err := options.ReadFile(name)
		if err != nil {
			r.refuse(nil, "Correct the -settings file. Its paths are relative to the inventory.", "A file that the inventory needs can't be read: %v.", err)
			return
		}
		files[name] = content
	}
	digests := map[string]string{} // the first plan fetches the real ones
	for _, release := range plan.Releases(inv) {
		digests[release.Location] = strings.Repeat("0", 64)
	}
	var p *plan.Plan
	diags := plan.CheckPolicies(inv, files)
	if !diags.HasErrors() {
		p, diags = plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, digests), nil, store, files)
	}
	for _, d := range diags {
		if d.Severity == hcl.DiagError {
			r.refuse(nil, "Correct this on the hosts, or override it in a -settings file.", "%s: %s", d.Summary, oneLine(d.Detail))
		}
	}
	if !diags.HasErrors() {
		r.compare(p)
		r.noteChanges(p)
	}
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// load loads the inventory. It reports and removes the optional values that the inventory rejects,
// and tries again, so that one error does not hide the others. It returns nil if errors remain.
func (r *Result) load(file string, options inventory.Options) *inventory.Inventory {
	for {
		r.Inventory = r.settings.render(r.tree)
		inv, _, diags := inventory.Load(file, options)
		if inv != nil {
			for _, d := range diags {
				r.note("%s: %s", d.Summary, oneLine(d.Detail))
			}
			return inv
		}
		parsed, _ := hclsyntax.ParseConfig(r.Inventory, file, hcl.InitialPos)
		body, _ := parsed.Body.(*hclsyntax.Body)
		var fatal []string
		removed := false
		for _, d := range diags {
			if d.Severity != hcl.DiagError {
				continue
			}
			var p place
			if d.Subject != nil && d.Subject.Filename == file && body != nil {
				p = placeOf(body, d.Subject.Start.Byte)
			}
			text := fmt.Sprintf("The inventory rejects %s: %s", p, oneLine(d.Detail))
			if !r.tree.remove(p) {
				fatal = append(fatal, text)
				continue
			}
			removed = true
			if len(p.keys) > 1 && slices.Contains(essentialFlags, p.keys[1]) {
				r.refuse(nil, "Return the cluster to kubeadm's default first. Data or credentials depend on this value.", "%s", text)
			} else {
				r.report(nil, p.String(), "Remove it from the cluster, or accept that the takeover uses kinstall's default.", "%s", text)
			}
		}
		if !removed {
			for _, text := range fatal {
				r.refuse(nil, "Change this in the cluster, or override it in a -settings file.", "%s", text)
			}
			return nil
		}
	}
}

func (p place) String() string {
	var parts []string
	for i, b := range p.blocks {
		if b[1] != "" && (i > 0 || b[0] == "host") {
			b[0] += ":" + b[1]
		}
		parts = append(parts, b[0])
	}
	if len(parts)+len(p.keys) == 0 {
		return "the cluster"
	}
	return strings.Join(append(parts, p.keys...), ".")
}

// remove removes the value or block at a place, if the cluster can run without it. It reports
// whether it removed anything.
func (b *block) remove(p place) bool {
	parent := b
	for i, step := range p.blocks {
		j := slices.IndexFunc(b.blocks, func(inner *block) bool { // the settings can replace the label of a top-level block
			return inner.kind == step[0] && (inner.label == step[1] || i == 0 && step[0] != "host")
		})
		if j < 0 {
			return false
		}
		parent, b = b, b.blocks[j]
	}
	switch {
	case slices.Contains([]string{"mount", "registry", "stub", "proxy"}, b.kind):
		parent.blocks = slices.DeleteFunc(parent.blocks, func(inner *block) bool { return inner == b })
		return true
	case len(p.keys) == 1 && slices.Contains([]string{"runc_version", "cni_version", "sandbox_image", "key_algorithm", "cert_validity", "ca_validity", "replicas"}, p.keys[0]),
		len(p.keys) > 1 && slices.Contains([]string{"args", "settings", "labels", "env", "requests"}, p.keys[0]):
		return removeKey(b.values, p.keys)
	}
	return false
}

// removeKey removes a value from nested objects, and the objects that become empty.
func removeKey(object map[string]any, keys []string) bool {
	value, found := object[keys[0]]
	if len(keys) > 1 {
		inner, _ := value.(map[string]any)
		if found = removeKey(inner, keys[1:]); !found || len(inner) > 0 {
			return found
		}
	}
	delete(object, keys[0])
	return found
}

// compare reports the values that the compiled plan would change or lose.
func (r *Result) compare(p *plan.Plan) {
	expected := map[[2]string]expectation{}
	for _, e := range r.expected {
		expected[[2]string{e.host, e.path}] = e
	}
	for _, step := range p.Steps {
		var e expectation
		var rendered leaves
		switch desired := step.Resource.(type) {
		case resource.StaticPod:
			e = expected[[2]string{step.Host, desired.Path}]
			if manifest, err := parsePod([]byte(strings.ReplaceAll(desired.Manifest, resource.Placeholder, "0a"))); err == nil {
				rendered = flagLeaves(manifest.flags)
			}
		case resource.File:
			if e = expected[[2]string{step.Host, desired.Path}]; len(e.values) > 0 {
				rendered, _ = parseLeaves([]byte(desired.Content))
			}
		}
		for _, key := range sortedKeys(e.values) {
			if sameValue(key, e.values[key], rendered[key]) {
				continue
			}
			id := idCharacters.ReplaceAllString(e.prefix+"."+dotted(key), "_")
			if !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.explains(id) }) {
				r.report(nil, id, "Check your -settings file, or accept the change.", "%s is %q on %s, but the inventory would make it %q.", id, e.values.text(key), e.host, rendered.text(key))
			}
		}
	}
}

// explains reports whether the finding is about the value with an ID, or about an object that
// contains the value.
func (f Finding) explains(id string) bool {
	name := f.ID
	if strings.HasPrefix(name, "host:") {
		if i := strings.LastIndex(name, ".kubelet."); i >= 0 {
			name = name[i+1:]
		}
	}
	return name != "" && (id == name || strings.HasPrefix(id, name+".")) || strings.Contains(f.Text, id+":")
}

func sameValue(key string, running, rendered any) bool {
	if key == "feature-gates" { // kinstall sorts the gates, and may add some
		gates := strings.Split(fmt.Sprint(rendered), ",")
		return !slices.ContainsFunc(strings.Split(fmt.Sprint(running), ","), func(gate string) bool { return !slices.Contains(gates, gate) })
	}
	return reflect.DeepEqual(running, rendered)
}
