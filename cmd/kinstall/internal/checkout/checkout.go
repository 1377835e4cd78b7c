// Package checkout inspects the directory that holds an inventory: when its files were edited, and
// which git commits it contains. It changes nothing.
package checkout

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Inspect describes the directory of an inventory. The inputs are the other local files that the
// plan depends on. If git is missing or fails, the result has no commit.
func Inspect(ctx context.Context, by, inventory string, inputs []string) fact.Checkout {
	c := fact.Checkout{By: by, Inventory: inventory}
	git := func(args ...string) (string, bool) {
		command := exec.CommandContext(ctx, "git", append([]string{"--no-optional-locks", "--literal-pathspecs"}, args...)...)
		command.Dir = filepath.Dir(inventory)
		out, err := command.Output()
		return strings.TrimSuffix(string(out), "\n"), err == nil
	}
	top, _ := git("rev-parse", "--show-toplevel")
	status := []string{"status", "--porcelain", "--untracked-files=all", "--"}
	for _, path := range append([]string{inventory}, inputs...) {
		info, err := os.Stat(path)
		if err != nil {
			continue // a URL, or a file that the plan reports as missing
		}
		if info.ModTime().After(c.Edited) {
			c.Edited = info.ModTime()
		}
		if path = resolve(path); strings.HasPrefix(path, top+string(filepath.Separator)) { // git rejects paths outside its repository
			status = append(status, path)
		}
	}
	if _, tracked := git("ls-files", "--error-unmatch", "--", filepath.Base(inventory)); !tracked {
		return c
	}
	changes, compared := git(status...)
	// The raw format names the parent of the oldest commit in a shallow clone too, so the revert of
	// the previous commit is recognized in a clone of depth 1.
	commits, listed := git("rev-list", "--pretty=raw", "--max-count=10000", "HEAD", "--")
	if !compared || !listed {
		return c
	}
	c.Modified, c.Ancestors = changes != "", map[string]bool{}
	for line := range strings.SplitSeq(commits, "\n") {
		switch field, hash, _ := strings.Cut(line, " "); {
		case field == "commit" && c.Commit == "":
			c.Commit = hash
		case field == "parent":
			c.Ancestors[hash] = true
		}
	}
	return c
}

// resolve returns the absolute path of an existing file without symbolic links, as git prints it.
func resolve(path string) string {
	path, _ = filepath.Abs(path)
	path, _ = filepath.EvalSymlinks(path)
	return path
}
