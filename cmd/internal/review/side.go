package review

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// A side is one of the two inventories, with everything that it references.
type side struct {
	*checkout
	inv      *inventory.Inventory
	lock     *inventory.Lock
	lockFile []byte
	files    map[string][]byte
	charts   map[string]plan.OfflineChart
	settings map[string]inventory.Setting
	named    map[string]plan.OfflineFile // the files of the settings
	absent   []string                    // the secret files that the checkout lacks
	remote   map[string]string           // a digest of what is known about each source that was not downloaded
	failed   error                       // the first download that failed
}

// load reads an inventory. The variables files are relative to the top of the checkout. Without a
// lock file, the default versions are those that the previous side has installed.
func load(file string, r Request, sources map[string]*hcl.File, previous *side) (*side, hcl.Diagnostics, error) {
	c, err := checkoutOf(file)
	if err != nil {
		return nil, nil, err
	}
	if _, err := c.resolve(strings.TrimSuffix(file, ".hcl") + ".d"); errors.Is(err, fs.ErrPermission) {
		return nil, nil, err
	}
	s := &side{checkout: c, files: map[string][]byte{}, charts: map[string]plan.OfflineChart{}, remote: map[string]string{}}
	options := inventory.Options{Vars: r.Vars, Files: sources, Now: r.Now, Sensitive: redact.Declare, Unread: "unread-", HomeDir: home,
		Encrypted: func(path string) bool { return c.secrets[c.name(path)] != "" }}
	for _, name := range r.VarFiles {
		if _, err := c.resolve(filepath.Join(c.root, name)); !errors.Is(err, fs.ErrNotExist) { // the change may add the file
			options.VarFiles = append(options.VarFiles, filepath.Join(c.root, name))
		}
	}
	options.ReadFile = func(path string) ([]byte, error) {
		content, err := c.ReadFile(path)
		if path == inventory.LockPath(file) && errors.Is(err, fs.ErrNotExist) && previous != nil && previous.inv != nil {
			return inventory.FormatLock(previous.proposeLock(nil)), nil
		}
		if options.Encrypted(path) && !slices.Contains(options.VarFiles, path) {
			return nil, pipeline.ErrEncrypted
		}
		return content, err
	}
	var diags hcl.Diagnostics
	s.inv, s.lock, diags = inventory.Load(file, options)
	s.lockFile, _ = c.read(inventory.LockPath(file)) // Load has reported any error
	if s.lock != nil && s.lockFile == nil {
		clear(s.lock.Artifacts) // no download must be checked against an unknown digest
	}
	for _, d := range diags {
		if needsValue(d) {
			d.Extra = &inventory.Advice{Hint: "kinstall diff reads neither secrets nor the environment. Pass a value, or a harmless one of the same form, with -var NAME=VALUE."}
		}
	}
	return s, diags, nil
}

// needsValue reports whether an error may only be due to a variable whose value is unknown here.
func needsValue(d *hcl.Diagnostic) bool {
	return d.Summary == "Variable not set" || d.Severity == hcl.DiagError && strings.Contains(redact.Declared(d.Detail), redact.Sensitive)
}

// unknownDigest begins each digest that no lock file has.
const unknownDigest = "00000000"

func (s *side) proposeLock(known map[string]string) inventory.Lock {
	digests := map[string]string{}
	for _, r := range plan.Releases(s.inv) {
		if r.Pinned() {
			digests[r.Location] = cmp.Or(known[r.Location], unknownDigest+resource.SHA256([]byte(r.Location))[len(unknownDigest):])
		} else {
			digests[r.Location] = s.digest(r.Location)
		}
	}
	return plan.ProposeLock(s.inv, *s.lock, digests)
}

// compile returns the plan, and the lock that an apply of it would write.
func (s *side) compile(keys *plan.OfflineKeys, known map[string]string) (plan.Revision, inventory.Lock, hcl.Diagnostics) {
	lock := s.proposeLock(known)
	p, diags := plan.Compile(s.inv, lock, s.lockFile, keys, s.files)
	return plan.Revision{Plan: p, Charts: s.charts, Settings: s.settings, Files: s.named}, lock, slices.DeleteFunc(diags, func(d *hcl.Diagnostic) bool { return d.Summary == "CA keeps its key" }) // the real key is unknown
}

// oldVarFiles returns the variables files of Old. If both inventories are in one checkout, a file that is
// nearer to New has its counterpart at the same distance from Old.
func (r Request) oldVarFiles() []string {
	old, oldErr := checkoutOf(r.Old)
	next, err := checkoutOf(r.New)
	if cmp.Or(oldErr, err) != nil { // load reports it
		return r.VarFiles
	}
	files := slices.Clone(r.VarFiles)
	for i, name := range files {
		relative, _ := filepath.Rel(filepath.Dir(next.name(r.New)), name)
		beside := filepath.Join(filepath.Dir(old.name(r.Old)), relative)
		fromNew, _ := filepath.Rel(filepath.Dir(next.name(r.New)), old.name(r.Old))
		shared := old.root == next.root
		onlyOfNew := shared && filepath.IsLocal(relative) && !filepath.IsLocal(fromNew)
		if onlyOfNew || old.hasFile(filepath.Join(old.root, beside)) && (shared || !old.hasFile(filepath.Join(old.root, name))) {
			files[i] = beside
		}
	}
	return files
}

// loadOld ignores a -var for a variable that the change adds.
func loadOld(r Request, sources map[string]*hcl.File) (*side, hcl.Diagnostics, error) {
	r.VarFiles = r.oldVarFiles()
	s, diags, err := load(r.Old, r, sources, nil)
	if !diags.HasErrors() {
		return s, diags, err
	}
	r.Vars = maps.Clone(r.Vars)
	maps.DeleteFunc(r.Vars, func(name, _ string) bool {
		return slices.ContainsFunc(diags, func(d *hcl.Diagnostic) bool {
			return d.Summary == "Undeclared variable" && strings.Contains(d.Detail, strconv.Quote(name))
		})
	})
	return load(r.Old, r, sources, nil)
}
