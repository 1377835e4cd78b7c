// Package review plans the change between two inventories without a cluster. It trusts neither of them.
package review

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
)

// Request names the inventories. Old can also be REVISION or REVISION:PATH in the repository of New.
// If Old is empty, or is a revision that lacks the inventory, the change is the first installation.
type Request struct {
	Old, New string
	Vars     map[string]string
	VarFiles []string // in the checkout of New; Old uses its own files of the same names
	Download bool
	Now      time.Time

	extracted bool            // Old was a revision
	tracked   map[string]bool // the files in git's index, if Old was a revision
}

// Result is a comparison. If Diags has errors, Delta is nil.
type Result struct {
	Delta      *plan.Delta
	Offline    *render.Offline
	Incomplete error // why the change of some add-ons is unknown
	Diags      hcl.Diagnostics
	Sources    map[string]*hcl.File // for the diagnostics

	oldFailed bool
	used      map[string]bool // the files that New needs
}

// Compare returns what an apply of New would do to a healthy cluster that matches Old. Meanwhile, the
// process has no environment variables, and without Download no default HTTP client.
func Compare(ctx context.Context, r Request) (*Result, error) {
	scratch, err := os.MkdirTemp("", "kinstall-diff-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch)
	revision, _, _ := strings.Cut(r.Old, ":")
	if err := r.locate(ctx, filepath.Join(scratch, "old")); err != nil {
		return nil, err
	}
	result, timeout := &Result{Sources: map[string]*hcl.File{}}, maxTime
	if r.Download {
		timeout *= 5
	}
	restore := isolate(scratch, r.Download)
	if err := limited(ctx, timeout, func() error { defer restore(); return result.compareOrValidate(ctx, r) }); err != nil {
		return nil, err
	}
	result.rename(strings.NewReplacer(filepath.Join(scratch, "old")+"/", revision+":"))
	return result, nil
}

// rename replaces the temporary paths in the diagnostics.
func (result *Result) rename(names *strings.Replacer) {
	for _, d := range result.Diags {
		if d.Detail, d.Context = names.Replace(d.Detail), nil; d.Subject != nil {
			name := names.Replace(d.Subject.Filename)
			if source, ok := result.Sources[d.Subject.Filename]; ok {
				result.Sources[name] = source
			}
			d.Subject.Filename = name
		}
	}
}

// locate makes the variables files relative to their checkout, and extracts a revision into dir.
func (r *Request) locate(ctx context.Context, dir string) error {
	if _, err := os.Lstat(r.New); err != nil {
		return exit.Usage("check the path, or write an inventory with `kinstall init`. Only OLD can be a git revision", "kinstall diff: %s does not exist", r.New)
	}
	c, err := checkoutOf(r.New)
	if err != nil {
		return err
	}
	r.VarFiles = slices.Clone(r.VarFiles)
	for i, path := range r.VarFiles {
		if _, err := c.resolve(path); err != nil {
			return exit.Usage("name the file in the checkout of NEW", "kinstall diff: -var-file: %v", err)
		}
		r.VarFiles[i] = c.name(path)
	}
	if r.Old == "" {
		return nil
	}
	revision, name, named := strings.Cut(r.Old, ":")
	if !named {
		name = c.name(r.New)
	} else if strings.HasPrefix(name, "./") || strings.HasPrefix(name, "../") { // as in git
		name = c.name(name)
	}
	// A revision wins, because a branch could add a file that is called origin/main.
	if _, err = git(ctx, c.root, "", "rev-parse", "--verify", "--end-of-options", revision+"^{tree}"); errors.Is(err, errAmbiguous) {
		return exit.Usage("use its full name, such as refs/remotes/origin/main", "kinstall diff: %s: %v", revision, err)
	} else if err == nil && !filepath.IsLocal(name) {
		err = errors.New("the path is outside the repository")
	}
	if err != nil {
		if _, missing := os.Lstat(r.Old); missing != nil {
			return exit.Usage("check the name. In a shallow clone, fetch the revision first", "kinstall diff: %s is neither a file nor a git revision: %v", r.Old, err)
		}
		return nil
	}
	if err = os.Mkdir(dir, 0o700); err == nil {
		err = extract(ctx, c.root, revision, dir)
	}
	if err != nil {
		return fmt.Errorf("can't read the revision %s: %w", revision, err)
	}
	r.Old, r.extracted, r.tracked = filepath.Join(dir, name), true, trackedFiles(ctx, c.root)
	if _, err := os.Lstat(r.Old); err == nil {
		return nil
	}
	if named {
		return exit.Usage("check the path, which starts at the top of the repository", "kinstall diff: the revision %s has no file %s", revision, name)
	}
	if moved := c.predecessor(dir, r.New); moved != "" {
		return exit.Usage(fmt.Sprintf("if the inventory was moved, use %s:%s as OLD. For a new cluster, use %s", revision, moved, os.DevNull),
			"kinstall diff: the revision %s has no file %s, but its %s may describe the same cluster", revision, name, moved)
	}
	r.Old = ""
	return nil
}

// add keeps the errors of both sides, and the warnings of the new one. It reports whether there are errors.
func (result *Result) add(old, changed hcl.Diagnostics) bool {
	result.oldFailed = result.oldFailed || old.HasErrors()
	result.Diags = slices.Concat(result.Diags, slices.DeleteFunc(old, func(d *hcl.Diagnostic) bool {
		return d.Severity != hcl.DiagError || slices.ContainsFunc(changed, func(same *hcl.Diagnostic) bool { return same.Detail == d.Detail })
	}), changed)
	return result.Diags.HasErrors()
}

var missingFile = regexp.MustCompile(`not exist|no such file|is missing from`)

// compareOrValidate only validates New if Old is invalid, so that a change can repair an inventory.
func (result *Result) compareOrValidate(ctx context.Context, r Request) error {
	err := result.compare(ctx, r)
	if err != nil || r.Old == "" || !result.Diags.HasErrors() || slices.ContainsFunc(result.Diags, needsValue) {
		return err
	}
	alone := &Result{Sources: result.Sources}
	itself := Request{Old: r.New, New: r.New, Vars: r.Vars, VarFiles: r.VarFiles, Download: r.Download, Now: r.Now}
	if err := alone.compare(ctx, itself); err != nil || alone.Diags.HasErrors() {
		result.Diags = alone.Diags
		return err
	}
	if !result.oldFailed { // New is invalid only as a successor of Old
		return nil
	}
	untracked := r.extracted && slices.ContainsFunc(slices.Collect(maps.Keys(alone.used)), func(name string) bool { return !r.tracked[name] })
	if i := slices.IndexFunc(result.Diags, func(d *hcl.Diagnostic) bool { return d.Severity == hcl.DiagError && missingFile.MatchString(d.Detail) }); i >= 0 && untracked {
		result.Diags[i].Extra = &inventory.Advice{Hint: "A revision has no submodules and no ignored files. Use a second checkout as OLD."}
		return nil
	}
	for _, d := range result.Diags {
		if d.Severity == hcl.DiagError {
			d.Severity, d.Summary, d.Extra = hcl.DiagWarning, "OLD is invalid: "+d.Summary, nil
			alone.Diags = append(alone.Diags, d)
		}
	}
	alone.Offline.OldInvalid = true
	alone.Offline.Unknown = []string{"To see the changes, use the last revision that was applied as OLD, or run `kinstall plan`."}
	*result = *alone
	return nil
}

func (result *Result) compare(ctx context.Context, r Request) error {
	if r.Old == "" {
		return result.install(ctx, r)
	}
	old, oldDiags, err := loadOld(r, result.Sources)
	if err != nil {
		return err
	}
	next, diags, err := load(r.New, r, result.Sources, old)
	if err != nil || result.add(oldDiags, diags) {
		return err
	}
	result.used = next.used
	if readSettings(r, old, next); result.add(old.readFiles(ctx, r.Download, next), next.readFiles(ctx, r.Download, old)) {
		return nil
	}
	result.describeGaps(r, old, next)
	old.omit(result.Offline.ChangedAddons, next)
	next.omit(result.Offline.ChangedAddons, old)
	if old.borrow(next, r.tracked); !r.extracted { // a revision has no ignored files
		next.borrow(old, nil)
	}
	keys, sameLock := plan.NewOfflineKeys(old.inv, old.files, r.Now), bytes.Equal(old.lockFile, next.lockFile)
	if old.lockFile == nil { // the first apply has written it
		*old.lock = *next.lock
		old.lock.GracefulShutdown = old.lock.GracefulShutdown || sameLock && old.inv.Kubernetes()
	}
	before, applied, diags := old.compile(keys, next.lock.Artifacts)
	if result.add(diags, nil) {
		return nil
	}
	for _, step := range before.Steps {
		if file, ok := step.Resource.(resource.LockFile); ok && (sameLock || next.lockFile == nil) {
			next.lock, next.lockFile = &applied, file.After
		}
	}
	after, _, diags := next.compile(keys, applied.Artifacts)
	if result.add(nil, diags) {
		return nil
	}
	result.Delta, err = after.DiffFrom(before, keys)
	return err
}

// describeGaps says what could not be read.
func (result *Result) describeGaps(r Request, old, next *side) {
	changed := differing(old.remote, next.remote)
	if len(changed) > 0 {
		hint := "add -download"
		if r.Download {
			hint = fmt.Sprintf("review them with `kinstall plan`; %v", cmp.Or(next.failed, old.failed, errors.New("a kustomization names a git repository or a URL that fails")))
		}
		result.Incomplete = exit.Usage(hint, "kinstall diff: these add-ons change, and need a download: %s", strings.Join(changed, ", "))
	}
	var absent, unrendered []string
	for _, path := range next.absent {
		absent = append(absent, filepath.Base(path))
	}
	for _, s := range []*side{old, next} {
		for name, chart := range s.charts {
			if chart.Preview && chart.Invalid == "" {
				unrendered = append(unrendered, name)
			}
		}
	}
	o := render.NewOffline(differing(old.secrets, next.secrets), changed)
	o.Add("Add-ons that were not downloaded, and are assumed to stay the same", slices.DeleteFunc(slices.Collect(maps.Keys(next.remote)), func(name string) bool { return slices.Contains(changed, name) }))
	o.Add("Charts that can't be rendered without the cluster or a secret, so their objects and any loss of data are not shown", unrendered)
	o.Add("Secret files that the checkout lacks, and that a real plan needs", absent)
	o.Add("The variables of these encrypted files have defaults or placeholders, unless -var sets them", slices.DeleteFunc(slices.Clone(r.VarFiles), func(name string) bool { return next.secrets[name] == "" }))
	result.Offline = o
}

func differing(a, b map[string]string) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return a[key] == b[key] })
}
