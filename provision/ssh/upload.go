package ssh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// File is a file to upload.
type File struct {
	Path    string // on the host
	Content io.Reader
	Size    int64 // number of bytes to read from Content
	// Progress, if set, receives the number of bytes read so far. About 2 MB of them may still be
	// in transit. It is never called concurrently, but it may be called shortly after a canceled
	// Upload has returned.
	Progress func(sent int64)
}

// fileTransfer moves files to and from a host. It is implemented by sftpTransfer and
// streamTransfer.
type fileTransfer interface {
	// upload writes the bytes of each file that the host does not have yet. If it fails for a
	// reason other than an interruption, it removes the files from the host.
	upload(ctx context.Context, label string, files []*outgoing) error
	// download writes a file to w, from offset to its end. It reads the file as root.
	download(ctx context.Context, label, path string, offset int64, w io.Writer) error
}

// transfer runs the callback with an sftpTransfer. If SFTP is unavailable, it runs the callback
// with a streamTransfer instead.
func (c *Client) transfer(do func(fileTransfer) error) error {
	if !c.noSFTP.Load() {
		if err := do(sftpTransfer{c}); !errors.Is(err, errNoSFTP) {
			return err
		}
	}
	return do(streamTransfer{c})
}

// Upload creates files with mode 0600 on the host, as the login user and in one session. An
// existing file is an error. Upload may still read from a file's Content briefly after ctx is done.
//
// If ctx is done or the connection is lost, partial files may remain. A later upload into a
// StagingDir resumes a partial file with the same name, even from another connection. On any other
// error, all new files are removed.
func (c *Client) Upload(ctx context.Context, files ...File) error {
	var all []*outgoing
	for _, f := range files {
		all = append(all, &outgoing{File: f})
	}
	// Send the largest file last. If the last file is complete, all files are complete.
	slices.SortStableFunc(all, func(a, b *outgoing) int { return cmp.Compare(a.Size, b.Size) })
	label := "upload " + all[0].Path
	if len(all) > 1 {
		label += fmt.Sprintf(" and %d more", len(all)-1)
	}
	err := c.resume(ctx, label, all)
	if err == nil {
		err = c.transfer(func(t fileTransfer) error { return t.upload(ctx, label, all) })
	}
	if err != nil && ctx.Err() != nil {
		c.interrupted.Store(true)
		return contextError(ctx, c.Host(), label)
	}
	return err
}

// Download writes a file of the host to w, from offset to its end. It reads the file as root. w may
// still be written briefly after ctx is done.
func (c *Client) Download(ctx context.Context, path string, offset int64, w io.Writer) error {
	return c.transfer(func(t fileTransfer) error { return t.download(ctx, "download "+path, path, offset, w) })
}

// The type outgoing is a file that is being uploaded. Its Read method returns the bytes that the
// host does not have yet.
type outgoing struct {
	File
	resumed bool  // the host has a partial file from an earlier upload
	sent    int64 // bytes that were read, or that the host already had
	err     error // the error from reading Content, if any
}

func (f *outgoing) Read(b []byte) (int, error) {
	if f.sent == f.Size {
		return 0, io.EOF
	}
	n, err := io.LimitReader(f.Content, f.Size-f.sent).Read(b)
	if f.sent += int64(n); n > 0 && f.Progress != nil {
		f.Progress(f.sent)
	}
	if !errors.Is(err, io.EOF) {
		f.err = err
	}
	return n, err
}
