package ssh

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/kinstall/kinstall/provision/shell"
)

// abortTimeout limits the removal of a partial file after ctx is done.
const abortTimeout = 5 * time.Second

// File is a file to upload.
type File struct {
	Path    string // on the host
	Content io.Reader
	Size    int64 // number of bytes to read from Content
	// Progress, if set, receives the number of bytes read so far. About 2 MB of them may still be
	// in transit. It is never called concurrently.
	Progress func(sent int64)
}

// uploadScript takes PATH SIZE for each file as arguments, and the concatenated contents as input.
// The dd flags prevent it from reading into the next file.
const uploadScript = `umask 077
set -C
receive() {
	true >"$1" || return
	if [ "$#" -gt 2 ]; then
		dd bs=1048576 count="$2" iflag=count_bytes,fullblock status=none >>"$1" && others "$@" && return
	elif cat >>"$1"; then
		came=$(stat -c %s -- "$1")
		if [ "$came" -eq "$2" ]; then return; fi
		echo "$came of $2 bytes arrived" >&2
	fi
	rm -f -- "$1"
	return 1
}
others() { shift 2; receive "$@"; }
receive`

// Upload creates files with mode 0600 on the host, as the login user and with one command. An
// existing file is an error. On any error, all new files are removed. Content may still be read
// briefly after ctx is done.
func (c *Client) Upload(ctx context.Context, files ...File) error {
	// Send the largest file last. If the last file is complete, all files are complete.
	files = slices.SortedStableFunc(slices.Values(files), func(a, b File) int { return cmp.Compare(a.Size, b.Size) })
	source := &source{ctx: ctx, files: files}
	var arguments []string
	for _, f := range files {
		source.size += f.Size
		arguments = append(arguments, f.Path, strconv.FormatInt(f.Size, 10))
	}
	cmd := Command{Label: "upload " + files[0].Path, upload: source, Script: uploadScript + " " + shell.Join(arguments...) + "\n"}
	if len(files) > 1 {
		cmd.Label += fmt.Sprintf(" and %d more", len(files)-1)
	}
	// When ctx is done, the source ends and the script removes the files. The script is killed only
	// if it does not exit in time.
	running, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(abortTimeout, kill) })()
	_, err := c.Run(running, cmd)
	switch {
	case err != nil && ctx.Err() != nil:
		return contextError(ctx, c.Host(), cmd.Label)
	case err != nil && source.err != nil:
		return fmt.Errorf("%s: %s: read the source: %w", c.Host(), cmd.Label, source.err)
	}
	return err
}

// source concatenates the files to upload. It fails when ctx is done.
type source struct {
	ctx   context.Context
	size  int64  // of all files
	files []File // the remaining files
	sent  int64  // bytes read from files[0]
	err   error
}

func (s *source) Read(b []byte) (int, error) {
	for len(s.files) > 0 && s.sent == s.files[0].Size {
		s.files, s.sent = s.files[1:], 0
	}
	if len(s.files) == 0 || s.ctx.Err() != nil {
		return 0, cmp.Or(s.ctx.Err(), io.EOF)
	}
	f := s.files[0]
	n, err := io.LimitReader(f.Content, f.Size-s.sent).Read(b)
	if s.sent += int64(n); n > 0 && f.Progress != nil {
		f.Progress(s.sent)
	}
	if !errors.Is(err, io.EOF) {
		s.err = err
	} else if s.sent == f.Size {
		err = nil
	}
	return n, err
}

// StagingDir returns a directory for uploads that only the login user can access. It is created on
// first use and removed by Close.
func (c *Client) StagingDir(ctx context.Context) (string, error) {
	const label = "make staging directory"
	if err := c.making.Acquire(ctx, 1); err != nil {
		return "", contextError(ctx, c.Host(), label)
	}
	defer c.making.Release(1)
	if c.staging != "" {
		return c.staging, nil
	}
	// Use /var/tmp, because /tmp is often a tmpfs that is too small for images. Also remove
	// directories that lost connections left more than a day ago.
	result, err := c.Run(ctx, Command{
		Label: label,
		Script: `umask 077
find /var/tmp -xdev -maxdepth 1 -type d -name 'kinstall.??????????' -user "$(id -u)" -mtime +0 -exec rm -rf -- {} + 2>/dev/null || true
mktemp -d /var/tmp/kinstall.XXXXXXXXXX
`,
	})
	if err != nil {
		return "", err
	}
	dir := string(bytes.TrimSuffix(result.Stdout, []byte("\n")))
	// Close removes the directory recursively, so verify its name.
	if ok, _ := path.Match("/var/tmp/kinstall.??????????", dir); !ok {
		return "", fmt.Errorf("%s: %s: mktemp answered %q", c.Host(), label, dir)
	}
	c.staging = dir
	return dir, nil
}
