package inventory

import (
	"cmp"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// Options are the optional inputs of Load.
type Options struct {
	// Vars holds the variable values from the command line (-var NAME=VALUE). A value is taken
	// literally if the variable is a string, number or bool. Otherwise it is parsed as an HCL
	// expression.
	Vars map[string]string
	// VarFiles are files of NAME = VALUE lines, or JSON files if they end in .json. Later files
	// take precedence. Relative paths start at the working directory.
	VarFiles []string
	// Env is the environment as KEY=VALUE; KINSTALL_VAR_NAME sets a variable.
	Env []string
	// ReadFile reads the inventory and all files that it refers to. If it is nil, the package's
	// ReadFile is used.
	ReadFile func(path string) ([]byte, error)
	// HomeDir replaces "~" in paths. If it is "", os.UserHomeDir is used.
	HomeDir string
	// Files, if not nil, receives every parsed source file, keyed by its name in diagnostics. Pass
	// it to WriteDiagnostics.
	Files map[string]*hcl.File
	// Availability adds warnings about single points of failure.
	Availability bool
	// Now is the time for warnings about the end of life of a version. The zero value omits them.
	Now time.Time
}

// Load reads, decodes, completes and validates an inventory and the lock file beside it. It is the
// only entry point that reads an inventory's files.
//
// If the diagnostics have errors, the Inventory and the Lock are nil. Otherwise neither is nil, and
// a missing lock file yields an empty Lock. Diagnostics are sorted by source position.
func Load(path string, opts Options) (*Inventory, *Lock, hcl.Diagnostics) {
	d := &decoder{
		read:    opts.ReadFile,
		files:   opts.Files,
		now:     opts.Now,
		src:     make(map[any]origin),
		bad:     make(map[any]bool),
		headers: make(map[any]hcl.Range),
	}
	if d.read == nil {
		d.read = ReadFile
	}
	if d.files == nil {
		d.files = make(map[string]*hcl.File)
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, nil, hcl.Diagnostics{&fileUnreadable.at(nil, "The directory of %s is not known: %s.", path, err).Diagnostic}
	}
	d.env = env{dir: filepath.Dir(absolute), home: opts.HomeDir}
	if d.env.home == "" {
		// If the home directory is unknown, each path that uses "~" reports an error.
		if home, err := os.UserHomeDir(); err == nil {
			d.env.home = home
		}
	}

	body := d.parse(path)
	d.locked = d.lock(LockPath(path))
	var inv *Inventory
	if body != nil {
		inv = d.inventory(path, body, opts)
	}
	d.finish(path)
	if d.diags.HasErrors() {
		return nil, nil, d.diags
	}
	return inv, d.locked, d.diags
}

// The method inventory decodes, completes and validates the file. The result is usable only if no
// error was reported.
func (d *decoder) inventory(path string, body *hclsyntax.Body, opts Options) *Inventory {
	inv := &Inventory{Path: path, Dir: d.env.dir}
	root := schema()
	sc := d.scopeOf(body, opts)
	for _, name := range sourceOrder(body.Attributes) {
		d.report(unknownAttributeIn(root, body.Attributes[name]))
	}
	d.nestedBlocks(root, body, inv, sc)
	pools := d.pools(body, sc)
	hosts := d.hosts(body, sc)
	d.join(hosts, pools)
	d.complete(root, inv, hosts)
	d.completeNodes(inv, hosts, pools)
	d.validate(inv, hosts, pools, body)
	for _, h := range hosts {
		inv.Hosts = append(inv.Hosts, h.resolve(d))
	}
	inv.Places = places(root, body, hosts)
	if opts.Availability && !d.diags.HasErrors() {
		(&rules{decoder: d, inv: inv, hosts: hosts}).singlePointsOfFailure()
	}
	return inv
}

// The method complete fills in all defaults except cluster.endpoint. That default depends on valid
// hosts, so rules.endpoint sets it during validation.
func (d *decoder) complete(root *block, inv *Inventory, hosts []*hostDecl) {
	// Choose the runtime and the network first, because other defaults depend on them.
	if d.good(&inv.Runtime.Kind) {
		inv.Runtime.Kind = cmp.Or(inv.Runtime.Kind, RuntimeContainerd)
	}
	if d.good(&inv.Network.Kind) {
		inv.Network.Kind = cmp.Or(inv.Network.Kind, NetworkRoutes)
	}
	d.completeBalancer(inv, hosts)
	for _, b := range root.blocks {
		if b.apart || b.name == "ssh" {
			continue
		}
		for _, target := range b.written(inv) {
			d.defaults(b, target)
		}
	}
	d.completeSSH(&inv.SSH, hosts)
	d.completeCluster(&inv.Cluster)
	d.completeEtcd(inv, hosts)
	d.completeNetwork(inv)
	d.completeRuntime(inv)
	d.completePKI(&inv.PKI)
	d.completeKubelet(inv)
	d.completeAudit(inv, hosts)
	d.completeAuthentication(inv.Authentication)
	d.completeAuthorization(inv.Authorization)
	d.completeAtRest(inv.AtRest)
	for _, a := range inv.Addons {
		a.Block = d.headers[a]
	}
	for _, s := range inv.Steps {
		s.Place = place(d.headers[s])
	}
}
