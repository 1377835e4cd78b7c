package review

import (
	"bytes"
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
	result.Offline.AssumeEmptyHosts(r.New)
	keys := plan.NoOfflineKeys(r.Now)
	revision, _, diags := next.compile(keys, nil)
	if !result.add(nil, diags) {
		result.Delta = revision.Installation(keys)
	}
	return nil
}

var (
	inventoryBlock = regexp.MustCompile(`(?m)^\s*(cluster|host)\s+["\w]`)
	clusterName    = regexp.MustCompile(`(?m)^\s*cluster\s+"?([\w.-]+)`)
)

// predecessor returns an inventory of the old checkout that this one lacks, or that has the cluster name
// of a file. If a moved inventory counted as a new cluster, the review would hide what happens to the
// running one.
func (c *checkout) predecessor(old, file string) (found string) {
	content, _ := c.read(file) // load reports the error
	cluster, files := clusterName.FindSubmatch(content), os.DirFS(old)
	_ = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error { // extract has just written these files
		if err != nil || !entry.Type().IsRegular() || filepath.Ext(name) != ".hcl" {
			return err
		}
		before, err := fs.ReadFile(files, name)
		after, _ := c.read(filepath.Join(c.root, name))
		other := clusterName.FindSubmatch(before)
		sameName := cluster != nil && other != nil && bytes.Equal(cluster[1], other[1])
		removed := inventoryBlock.Match(before) && !inventoryBlock.Match(after)
		if (sameName || removed) && (found == "" || len(name) < len(found)) { // not its lock file or NAME.d
			found = name
		}
		return err
	})
	return found
}
