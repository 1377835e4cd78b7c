package review

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var errAmbiguous = errors.New("the revision is ambiguous")

// git runs a command that only reads objects. `git archive` and `git checkout` would run filters.
func git(ctx context.Context, dir, input string, args ...string) ([]byte, error) {
	command := exec.CommandContext(ctx, "git", args...)
	command.Dir, command.Stdin = dir, strings.NewReader(input)
	command.Env = append(os.Environ(), "LC_ALL=C", "GIT_ALLOW_PROTOCOL=") // a partial clone would fetch what it lacks
	var stderr strings.Builder
	command.Stderr = &stderr
	out, err := command.Output()
	switch said := strings.TrimSpace(stderr.String()); {
	case strings.Contains(said, " is ambiguous"): // git only warns, and prefers a local branch called origin/main
		err = errAmbiguous
	case err != nil && said != "":
		err = errors.New(strings.TrimPrefix(said, "fatal: "))
	}
	return out, err
}

// extract writes the files of a revision into an empty directory. It leaves out submodules.
func extract(ctx context.Context, repository, revision, dir string) error {
	listing, err := git(ctx, repository, "", "ls-tree", "-r", "-z", "--long", "--full-tree", "--end-of-options", revision)
	if err != nil {
		return err
	}
	type blob struct {
		mode, kind, id, name string
		size                 int
	}
	var blobs []blob
	var ids strings.Builder
	total := 0
	for line := range strings.SplitSeq(string(listing), "\x00") {
		head, name, _ := strings.Cut(line, "\t")
		b := blob{name: name}
		if _, err := fmt.Sscan(head, &b.mode, &b.kind, &b.id, &b.size); b.kind != "blob" {
			continue
		} else if err != nil {
			return fmt.Errorf("the clone lacks %s", name)
		}
		if blobs, total = append(blobs, b), total+b.size; len(blobs) > maxFiles || total > maxBytes {
			return fmt.Errorf("it has more than %d files or %d MiB, so check it out with `git worktree add`", maxFiles, maxBytes>>20)
		}
		ids.WriteString(b.id + "\n")
	}
	contents, err := git(ctx, repository, ids.String(), "cat-file", "--batch=")
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	rest := bytes.NewBuffer(contents)
	for _, b := range blobs {
		rest.Next(1) // a newline precedes and follows each object
		content := rest.Next(b.size)
		rest.Next(1)
		if err = root.MkdirAll(filepath.Dir(b.name), 0o700); err == nil && b.mode == "120000" {
			err = root.Symlink(string(content), b.name)
		} else if err == nil {
			err = root.WriteFile(b.name, content, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return root.MkdirAll(".git", 0o700) // marks the top of the checkout
}

// trackedFiles returns the files in the index.
func trackedFiles(ctx context.Context, repository string) map[string]bool {
	tracked := map[string]bool{}
	listing, _ := git(ctx, repository, "", "-c", "core.fsmonitor=", "ls-files", "-z") // extract has read the repository
	for name := range strings.SplitSeq(string(listing), "\x00") {
		tracked[name] = true
	}
	return tracked
}
