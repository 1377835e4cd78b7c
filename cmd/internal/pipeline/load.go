// Package pipeline turns an inventory into a delta: it loads the files, compiles the plan, connects
// to the hosts and observes them. It reads no flags and prints nothing.
package pipeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision/addon"
)

// Request holds the inputs of a plan. They come from the command line or from a saved plan.
type Request struct {
	File   string // path of the inventory
	Vars   map[string]string
	Source string // the directory of -bundle, which overrides the inventory's artifact source; "" for none
	saved.Options
	Lock         func() ([]byte, error) // if not nil, supplies the lock file's content instead of the file on disk
	Availability bool                   // warn about single points of failure
	// Partial accepts that secrets and the files that the inventory names may be missing.
	Partial bool
}

// Loaded is the result of reading an inventory.
type Loaded struct {
	Inventory *inventory.Inventory
	Lock      *inventory.Lock
	Diags     hcl.Diagnostics
	Files     map[string]*hcl.File // source text for diagnostics
	Paths     []string             // every file that the loader requested, including missing ones
	Sources   []saved.Source       // the contents of those files, and the values of variables
	Unread    []string             // the inputs of a partial request that have placeholders
}

// Read loads an inventory. The caller must print or check the diagnostics.
func (b Backend) Read(r Request, environ []string, now time.Time) *Loaded {
	l := &Loaded{Files: map[string]*hcl.File{}}
	encrypted := map[string]bool{}
	read := func(path string) ([]byte, error) {
		if r.Lock != nil && path == inventory.LockPath(r.File) {
			return r.Lock()
		}
		content, err := inventory.ReadFile(path)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			l.Paths = append(l.Paths, path)
			l.Sources = append(l.Sources, saved.Source{Name: NameFrom(filepath.Dir(r.File), path), Content: content})
		}
		switch {
		case err != nil || !addon.IsEncrypted(content):
			return content, err
		case !slices.Contains(r.VarFiles, path):
			return nil, ErrEncrypted
		}
		encrypted[path] = true
		return addon.Decrypt(path, content)
	}
	options := inventory.Options{
		Vars: r.Vars, VarFiles: r.VarFiles, Env: environ, Files: l.Files, ReadFile: read, Availability: r.Availability, Now: now,
		Encrypted: func(path string) bool { return encrypted[path] }, Sensitive: redact.Declare,
	}
	l.Inventory, l.Lock, l.Diags = b.Load(r.File, options)
	if options.Unread = "unread-"; r.Partial && l.Diags.HasErrors() {
		options.ReadFile = func(path string) ([]byte, error) {
			content, err := read(path)
			if err == nil || !slices.Contains(r.VarFiles, path) {
				return content, err
			}
			if encrypted[path] = true; filepath.Ext(path) == ".json" { // its variables get placeholders
				return []byte("{}"), nil
			}
			return nil, nil
		}
		if inv, lock, diags := b.Load(r.File, options); !diags.HasErrors() {
			l.Inventory, l.Lock, l.Diags, l.Unread = inv, lock, diags, []string{"some variables"}
		}
	}
	maps.DeleteFunc(l.Files, func(path string, _ *hcl.File) bool { return encrypted[path] }) // diagnostics must not quote them
	if l.Inventory != nil {
		l.Inventory.Artifacts.Source = cmp.Or(r.Source, l.Inventory.Artifacts.Source)
		for _, each := range l.Inventory.Addons {
			addon.ExpandFolders(each)
		}
		if l.Lock != nil {
			addon.PinCharts(l.Inventory, l.Lock.Artifacts)
		}
	}
	l.Sources = append(l.Sources, variables(r, environ)...)
	return l
}

// NameFrom returns the name under which a saved plan lists an input file. For a file inside dir,
// the name is relative to dir, so that the plan can also be applied from a checkout in another
// location.
func NameFrom(dir, path string) string {
	if _, remote := inventory.ParseRemote(path); remote {
		return path
	}
	from, _ := filepath.Abs(dir)
	to, _ := filepath.Abs(path)
	if name, err := filepath.Rel(from, to); err == nil && filepath.IsLocal(name) {
		return name
	}
	return path
}

// variables combines the variable values from the command line and the environment
// into one input of a saved plan. The saved plan stores only a digest of this input, because the
// values may be secret.
func variables(r Request, environ []string) []saved.Source {
	lines := []string{"variables"}
	for name, value := range r.Vars {
		lines = append(lines, fmt.Sprintf("%q = %q", name, value))
	}
	for _, entry := range environ {
		if strings.HasPrefix(entry, inventory.EnvironmentPrefix) {
			lines = append(lines, fmt.Sprintf("%q", entry))
		}
	}
	slices.Sort(lines[1:])
	return []saved.Source{{Name: "what -var or the environment says of variables", Content: []byte(strings.Join(lines, "\n"))}}
}

// Check reads the local files that the inventory references, and validates the
// manifests and the API server's configuration files. An unreadable file is only a warning, because
// a user who only validates the inventory may not have that file.
//
// It also adds the configuration files to the map argument, so that diagnostics can quote
// their lines. It leaves out files that may contain secrets.
func Check(ctx context.Context, inv *inventory.Inventory, files map[string]*hcl.File) hcl.Diagnostics {
	var diags hcl.Diagnostics
	contents := map[string][]byte{}
	secrets := plan.PolicyFiles(inv)
	for _, path := range slices.Sorted(slices.Values(plan.OperatorFiles(inv))) {
		content, err := readOperatorFile(ctx, inv, path, map[string]*addon.Chart{})
		if refused, ok := errors.AsType[*hcl.Diagnostic](err); ok {
			diags = append(diags, refused)
			continue
		}
		if err != nil {
			diags = append(diags, &hcl.Diagnostic{Severity: hcl.DiagWarning, Summary: "File not readable",
				Detail: fmt.Sprintf("%v. A plan needs it.", err)})
			continue
		}
		contents[path] = content
		if secret, isPolicy := secrets[path]; isPolicy && !secret {
			files[path] = &hcl.File{Bytes: content}
		}
	}
	return append(diags, plan.CheckPolicies(inv, contents)...)
}

// RenderCharts renders each chart without a cluster, and returns a diagnostic for each chart that
// fails. Rendering is slow, so plan and apply call RenderCharts only after planning has found an
// invalid chart.
func RenderCharts(ctx context.Context, inv *inventory.Inventory) hcl.Diagnostics {
	var diags hcl.Diagnostics
	for _, a := range inv.Addons {
		if a.Chart == "" {
			continue
		}
		_, err := addon.Read(ctx, a, plan.Rendered(a), inv.Cluster.Version, addon.FetchFrom(inv))
		if refused, ok := errors.AsType[*hcl.Diagnostic](err); ok { // other kinds of errors are reported by check()
			diags = append(diags, refused)
		}
	}
	return diags
}

// readOperatorFile returns the content of a file that plan.OperatorFiles lists. If the file is a
// chart, it adds the chart to the given map, and returns the digests of the chart and its values.
func readOperatorFile(ctx context.Context, inv *inventory.Inventory, path string, charts map[string]*addon.Chart) ([]byte, error) {
	for _, a := range inv.Addons {
		if slices.Contains(a.Manifests, path) {
			return addon.Read(ctx, a, path, inv.Cluster.Version, addon.FetchFrom(inv))
		}
		if path == plan.Rendered(a) {
			chart, err := addon.LoadChart(ctx, a, inv.Cluster.Version, addon.FetchFrom(inv))
			if err != nil {
				return nil, err
			}
			charts[a.Name] = chart
			return []byte(chart.Digest + "\n" + chart.ValuesDigest), nil
		}
	}
	content, err := inventory.ReadWholeFile(path)
	if err != nil || !addon.IsEncrypted(content) {
		return content, err
	}
	if !plan.IsSecretFile(inv, path) {
		return nil, EncryptedPublicFile(path)
	}
	if content, err = addon.DecryptSecret(path, content); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return content, nil
}

// ErrEncrypted refuses an encrypted inventory, and an encrypted argument of file().
var ErrEncrypted = errors.New("it is encrypted with SOPS; put its secrets into variables, and pass the encrypted file with -var-file")

// EncryptedPublicFile refuses an encrypted file whose content a plan would show.
func EncryptedPublicFile(path string) error {
	return &hcl.Diagnostic{Severity: hcl.DiagError, Summary: "Encrypted file not usable",
		Detail: fmt.Sprintf("%s is encrypted with SOPS, but the inventory uses it as a file whose content a plan shows.", path),
		Extra:  &inventory.Advice{Hint: "Decrypt the file. For a step's file, you can instead set mode = \"0600\", and for a component's file, set sensitive = true."}}
}
