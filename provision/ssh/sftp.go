package ssh

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/pkg/sftp"
	gossh "golang.org/x/crypto/ssh"

	"github.com/kinstall/kinstall/plan/clean"
	"github.com/kinstall/kinstall/plan/panics"
)

// sftpTransfer moves files over SFTP, with concurrent requests.
type sftpTransfer struct{ *Client }

// errNoSFTP means that SFTP can't be used for a transfer, and that no content was read or written.
var errNoSFTP = errors.New("SFTP is unavailable")

const (
	// sftpRequests is the number of concurrent requests per file. It is enough to fill SSH's flow
	// control window of 2 MiB even with requests of only 32 KiB, the size that every server must
	// accept.
	sftpRequests = 128
	// largeRequest is the request size, in bytes, for servers with OpenSSH 8.6 or later. Fewer,
	// larger requests use less CPU.
	largeRequest = 128 << 10
)

// rootServerScript starts a read-only SFTP server, and is run through sudo to download files as
// root. sshd's SFTP subsystem can't do that, because it always runs as the login user.
const rootServerScript = `for server in /usr/lib/openssh/sftp-server /usr/libexec/openssh/sftp-server; do
	if [ -x "$server" ]; then exec "$server" -R; fi
done
`

// The method session starts an SFTP client in a new SSH session and passes it to the callback. When
// ctx is done, it closes the session and returns without waiting for the callback.
func (c sftpTransfer) session(ctx context.Context, label string, root bool, do func(*sftp.Client) error) error {
	var server *request // nil selects sshd's SFTP subsystem
	if root && c.target.User != "root" {
		err := c.readyToBecome(ctx, true)
		if err == nil {
			server, err = c.request(Command{Root: true, Script: rootServerScript})
		}
		if err != nil {
			return err
		}
		c.dialer.execs.Add(1)
	}
	if err := c.sessions.Acquire(ctx, 1); err != nil {
		return contextError(ctx, c.Host(), label)
	}
	ended := make(chan error, 1)
	go func() {
		defer c.sessions.Release(1)
		ended <- panics.Recover(func() error {
			session, err := c.openSession(ctx, label)
			if err != nil {
				return err
			}
			defer session.Close()
			defer context.AfterFunc(ctx, func() { session.Close() })()
			client, err := startSFTP(session, server)
			if err == nil {
				err = do(client)
			}
			switch {
			case err == nil || ctx.Err() != nil:
				return err
			case c.ended():
				return c.lost(label)
			case client == nil:
				if server == nil {
					c.noSFTP.Store(true)
				}
				return errNoSFTP
			}
			return fmt.Errorf("%s: %s: %w", c.Host(), label, serverError{err})
		})
	}()
	select {
	case err := <-ended:
		if err == nil || ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
	}
	return contextError(ctx, c.Host(), label)
}

// serverError neutralizes control characters in an error, which may quote the server.
type serverError struct{ error }

func (e serverError) Error() string { return clean.Text(e.error.Error()) }
func (e serverError) Unwrap() error { return e.error }

// startSFTP starts an SFTP server in the session and returns a client for it. It runs the command
// in the argument "server". If that argument is nil, it requests sshd's SFTP subsystem. With the
// subsystem, any output from a login script corrupts the protocol and causes an error.
func startSFTP(session *gossh.Session, server *request) (*sftp.Client, error) {
	defer time.AfterFunc(sessionTimeout, func() { session.Close() }).Stop()
	stdin, err := session.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := session.StdoutPipe()
	if err != nil {
		return nil, err
	}
	replies := bufio.NewReader(stdout)
	if server == nil {
		err = session.RequestSubsystem("sftp")
	} else if err = session.Start(server.line); err == nil {
		_, err = stdin.Write(server.header)
		for skipped := 0; err == nil; {
			var line []byte
			if line, err = replies.ReadSlice('\n'); strings.Contains(string(line), server.mark) {
				break
			}
			if skipped += len(line); skipped > maxLogin {
				err = errNoSFTP
			}
		}
	}
	if err != nil {
		return nil, err
	}
	client, err := sftp.NewClientPipe(replies, stdin, sftp.MaxConcurrentRequestsPerFile(sftpRequests))
	if err != nil {
		return nil, err
	}
	if _, large := client.HasExtension("limits@openssh.com"); large {
		err = sftp.MaxPacketUnchecked(largeRequest)(client)
	}
	return client, err
}

func (c sftpTransfer) upload(ctx context.Context, label string, files []*outgoing) error {
	return c.session(ctx, label, false, func(client *sftp.Client) error {
		// Open and close the files concurrently, because each request takes a round trip.
		remote := make([]*sftp.File, len(files))
		each := func(do func(i int) error) error {
			var group panics.Group
			for i := range files {
				group.Go(func() error { return do(i) })
			}
			return group.Wait()
		}
		err := each(func(i int) (err error) {
			remote[i], err = openRemote(client, files[i])
			return err
		})
		opened := err == nil
		for i := 0; i < len(files) && err == nil; i++ {
			err = writeRemote(client, remote[i], files[i])
		}
		if err == nil {
			err = each(func(i int) error { return remote[i].Close() })
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		for i, f := range files {
			if (opened || remote[i] != nil && !f.resumed) && client.Remove(f.Path) != nil {
				// The partial file could not be removed, so let the next upload resume it.
				c.interrupted.Store(true)
			}
		}
		if !opened {
			return errNoSFTP // fall back to a script: it works if SFTP is read-only, and otherwise gives a clearer error
		}
		return err
	})
}

// openRemote opens a remote file at the offset where its upload continues. If a step after opening
// fails, it returns both the open file and the error.
func openRemote(client *sftp.Client, f *outgoing) (*sftp.File, error) {
	if !f.resumed {
		remote, err := client.OpenFile(f.Path, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
		if err != nil {
			return nil, err
		}
		return remote, remote.Chmod(0o600)
	}
	remote, err := client.OpenFile(f.Path, os.O_WRONLY)
	if err != nil {
		return nil, err
	}
	if _, err := remote.Seek(f.sent, io.SeekStart); err != nil {
		return remote, err
	}
	return remote, remote.Truncate(f.sent)
}

// writeRemote writes the bytes of f that the host does not have yet.
func writeRemote(client *sftp.Client, remote *sftp.File, f *outgoing) error {
	_, err := remote.ReadFromWithConcurrency(f, sftpRequests)
	if _, refused := errors.AsType[*sftp.StatusError](err); refused {
		// SFTP version 3 has no status code for a full disk, so check the free space to find out.
		dir := path.Dir(f.Path)
		if disk, err := client.StatVFS(dir); err == nil && disk.Bavail*disk.Frsize < largeRequest {
			return fmt.Errorf("%s: No space left on device", dir)
		}
		return fmt.Errorf("the host can't write the file, check its disk and the user's quota: %w", err)
	}
	if err == nil && f.sent < f.Size {
		return fmt.Errorf("read the source: it ended after %d of %d bytes", f.sent, f.Size)
	}
	return err
}

func (c sftpTransfer) download(ctx context.Context, label, path string, offset int64, w io.Writer) error {
	return c.session(ctx, label, true, func(client *sftp.Client) error {
		remote, err := client.Open(path)
		if err != nil {
			return errNoSFTP // fall back to a script, which gives a clearer error
		}
		if _, err := remote.Seek(offset, io.SeekStart); err != nil {
			return err
		}
		_, err = remote.WriteTo(w)
		return err
	})
}
