package ssh

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/provision/shell"
)

// stagingPrefix begins the name of every staging directory. kinstall removes directories with such
// a name, so the prefix has an arbitrary part that no user chooses by accident.
const stagingPrefix = "kinstall.upload-7c1e9b."

const (
	// StagingTemplate is the mktemp template for a directory that a later apply may remove. It is
	// in /var/tmp, because /tmp is often a tmpfs that is too small for images.
	StagingTemplate = "/var/tmp/" + stagingPrefix + "XXXXXXXXXX"
	// stagingPattern matches all staging directories.
	stagingPattern = "/var/tmp/" + stagingPrefix + "??????????"
)

// stagingScript creates a staging directory and prints its path. It also removes the login user's
// other staging directories that were last changed more than a day ago, and prints the paths of the
// remaining ones.
const stagingScript = `umask 077
others=$(find /var/tmp -xdev -maxdepth 1 -type d -name '` + stagingPrefix + `??????????' -user "$(id -u)" \( -mtime +0 -exec rm -rf -- {} + -o -perm 700 -print \) 2>/dev/null)
mktemp -d ` + StagingTemplate + ` && echo "$others"
`

// StagingDir returns a directory for uploads that only the login user can access. Each connection
// has its own, with a random name. It is created on first use, and removed by Close or through
// Lock.DiscardUploads.
func (c *Client) StagingDir(ctx context.Context) (string, error) {
	const label = "make staging directory"
	if err := c.making.Acquire(ctx, 1); err != nil {
		return "", contextError(ctx, c.Host(), label)
	}
	defer c.making.Release(1)
	if c.staging != "" {
		return c.staging, nil
	}
	result, err := c.Run(ctx, Command{Label: label, Script: stagingScript})
	if err != nil {
		return "", err
	}
	// Verify the names that the host printed, because a staging directory is later removed with rm
	// -rf.
	invalid := func(dir string) bool { ok, _ := path.Match(stagingPattern, dir); return !ok }
	dirs := strings.Split(string(result.Stdout), "\n")
	if invalid(dirs[0]) {
		return "", fmt.Errorf("%s: %s: mktemp answered %q", c.Host(), label, dirs[0])
	}
	c.staging, c.earlier = dirs[0], slices.DeleteFunc(dirs[1:], invalid)
	return c.staging, nil
}

// forgetStaging clears the saved path of the staging directory, so that the next upload creates a
// new directory. If another goroutine is accessing that path, forgetStaging does nothing and
// returns false.
func (c *Client) forgetStaging() bool {
	if !c.making.TryAcquire(1) {
		return false
	}
	defer c.making.Release(1)
	c.staging, c.earlier = "", nil
	c.interrupted.Store(false)
	return true
}

// resumeBlock is the block size, in bytes, in which a partly uploaded file is hashed and compared
// with the local file.
const resumeBlock = 4 << 20

// resumeScript looks for partly uploaded files in earlier staging directories and moves them into
// the current one. It prints one line for each requested file. The line is "found" followed by the
// digest of each block, or empty if there is no partial file.
//
// The script copies each file instead of renaming it, because the SFTP server of a lost connection
// may keep the old file open for hours. That server could still write to the file, and Linux
// refuses to execute a file that is open for writing.
//
//go:embed resume.sh
var resumeScript string

// resume finds partial files that interrupted uploads left on the host. It advances each affected
// upload past the bytes that the host already has.
func (c *Client) resume(ctx context.Context, label string, files []*outgoing) error {
	if err := c.making.Acquire(ctx, 1); err != nil {
		return contextError(ctx, c.Host(), label)
	}
	staging, dirs := c.staging, c.earlier
	c.making.Release(1)
	if c.interrupted.Load() {
		dirs = append([]string{staging}, dirs...)
	}
	files = slices.DeleteFunc(slices.Clone(files), func(f *outgoing) bool { return path.Dir(f.Path) != staging })
	if len(dirs) == 0 || len(files) == 0 {
		return nil
	}
	var paths []string
	for _, f := range files {
		paths = append(paths, f.Path)
	}
	script := shell.Set("dirs", strings.Join(dirs, "\n"), "size_of_block", fmt.Sprint(resumeBlock)) + "set -- " + shell.Join(paths...) + "\n" + resumeScript
	result, err := c.Run(ctx, Command{Label: label, Script: script})
	if err != nil {
		return err
	}
	lines := strings.Split(string(result.Stdout), "\n")
	for i, f := range files[:min(len(files), len(lines))] {
		var digests string
		if digests, f.resumed = strings.CutPrefix(lines[i], "found"); !f.resumed {
			continue
		}
		if err := f.skipMatching(strings.Fields(digests)); err != nil {
			return fmt.Errorf("%s: %s: read the source: %w", c.Host(), label, err)
		}
	}
	return nil
}

// skipMatching skips the leading blocks of f.Content that match the given digests of the host's
// partial file. Comparing sizes would not be enough, because concurrent writes or a power loss can
// leave holes in the partial file.
func (f *outgoing) skipMatching(digests []string) error {
	buffer := make([]byte, min(resumeBlock, f.Size))
	for _, digest := range digests {
		block := buffer[:min(resumeBlock, f.Size-f.sent)]
		if _, err := io.ReadFull(f.Content, block); err != nil {
			return err
		}
		if fmt.Sprintf("%x", sha256.Sum256(block)) != digest {
			f.Content = io.MultiReader(bytes.NewReader(block), f.Content)
			break
		}
		f.sent += int64(len(block))
	}
	return nil
}
