package review

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/kinstall/kinstall/plan"
)

// install plans the first installation of the new inventory.
func (result *Result) install(ctx context.Context, r Request) error {
	next, diags, err := load(r.New, r, result.Sources, nil)
	if err != nil || result.add(nil, diags) || result.add(nil, next.readFiles(ctx, r.Download, next)) {
		return err
	}
	result.describeGaps(r, &side{checkout: &checkout{secrets: next.secrets}}, next)
	result.Offline.AssumeEmptyHosts()
	keys := plan.NoOfflineKeys(r.Now)
	revision, _, diags := next.compile(keys, nil)
	if !result.add(nil, diags) {
		result.Delta = revision.Installation(keys)
	}
	return nil
}

var inventoryBlock = regexp.MustCompile(`(?m)^\s*(cluster|host)\s+["\w]`)

// removedInventory returns an inventory of the old checkout that this one lacks, or "". If a moved
// inventory counted as a new cluster, the review would hide what happens to the running one.
func (c *checkout) removedInventory(old string) (removed string) {
	files := os.DirFS(old)
	_ = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error { // extract has just written these files
		if err != nil || !entry.Type().IsRegular() || filepath.Ext(name) != ".hcl" {
			return err
		}
		if _, err := c.resolve(filepath.Join(c.root, name)); err == nil {
			return nil
		}
		content, err := fs.ReadFile(files, name)
		if inventoryBlock.Match(content) && (removed == "" || len(name) < len(removed)) { // not its lock file or NAME.d
			removed = name
		}
		return err
	})
	return removed
}
