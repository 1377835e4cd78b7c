package ssh_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/kinstall/kinstall/provision/ssh"
	"github.com/kinstall/kinstall/provision/sshtest"
)

const (
	withSFTP = "Subsystem sftp internal-sftp"
	block    = 4 << 20 // an upload resumes at a multiple of this
)

// The function stage uploads content into the staging directory. It returns the file's path and the
// number of bytes actually sent, which is lower for a resumed upload. The optional callback
// receives the progress.
func stage(ctx context.Context, t *testing.T, c *ssh.Client, name string, content []byte, meanwhile func(sent int64)) (path string, sent int64, err error) {
	t.Helper()
	dir, err := c.StagingDir(ctx)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path = dir + "/" + name
	var first atomic.Int64
	size := int64(len(content))
	err = upload(ctx, c, bytes.NewReader(content), size, path, func(n int64) {
		first.CompareAndSwap(0, n)
		if meanwhile != nil {
			meanwhile(n)
		}
	})
	if first.Load() == 0 {
		return path, 0, err
	}
	// The first progress report, rounded down to a whole block, is the number of skipped bytes.
	return path, size - first.Load()/block*block, err
}

func wantFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
		t.Fatalf("%s differs: %d of %d bytes, %v", path, len(got), len(content), err)
	}
	if info, _ := os.Stat(path); info.Mode() != 0o600 {
		t.Errorf("%s has mode %v", path, info.Mode())
	}
}

// Transfers work whether sshd's SFTP subsystem is working, missing or broken, even if sshd allows
// only one session at a time.
func TestOpenSSHTransfers(t *testing.T) {
	needLab(t)
	content := randomBytes(t, 3<<20+7)
	for _, tt := range []struct {
		name, subsystem string
		scripts         int64 // the number of remote scripts that one upload runs
	}{
		{"sftp", withSFTP, 0},
		{"no subsystem", "", 1},
		{"missing server", "Subsystem sftp /nonexistent/sftp-server", 1},
		{"noisy login", "Subsystem sftp echo Welcome; cat", 1},
		{"read-only", withSFTP + " -R", 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bastion, _ := startSSHD(t)
			target, _ := startSSHD(t, tt.subsystem, "MaxSessions 1")
			target.Bastion = &bastion
			d, dir := newDialer(t, ssh.Options{}), t.TempDir()
			c := dialWith(t, d, target)
			file := func(name string, size int) ssh.File {
				return ssh.File{Path: filepath.Join(dir, name), Content: bytes.NewReader(content), Size: int64(size)}
			}
			if err := c.Upload(t.Context(), file("it's large", len(content)), file("empty", 0), file("small", 9)); err != nil {
				t.Fatal(err)
			}
			if n := d.Counts().Execs; n != tt.scripts {
				t.Errorf("%d scripts, want %d", n, tt.scripts)
			}
			if err := c.Upload(t.Context(), file("small", 20)); err == nil || !strings.Contains(err.Error(), "exist") {
				t.Errorf("Upload over an existing file = %v", err)
			}
			if err := c.Upload(t.Context(), file("short", len(content)+1), file("other", 1)); err == nil {
				t.Error("a short source was accepted")
			}
			if left, _ := os.ReadDir(dir); len(left) != 3 {
				t.Errorf("the directory has %v", left)
			}
			wantFile(t, dir+"/it's large", content)
			wantFile(t, dir+"/empty", nil)
			wantFile(t, dir+"/small", content[:9])
			if target.User != "root" && !target.Become {
				return
			}
			var got bytes.Buffer
			if err := c.Download(t.Context(), dir+"/it's large", 5, &got); err != nil || !bytes.Equal(got.Bytes(), content[5:]) {
				t.Errorf("Download: %d bytes, %v", got.Len(), err)
			}
			if err := c.Download(t.Context(), dir+"/absent", 0, io.Discard); err == nil || !strings.Contains(err.Error(), "No such file") {
				t.Errorf("Download of a missing file = %v", err)
			}
		})
	}
}

func TestOpenSSHResumes(t *testing.T) {
	needLab(t)
	target, _ := startSSHD(t, withSFTP)
	plain, _ := startSSHD(t)
	const size, had = 13<<20 + 5, 9 << 20
	content := randomBytes(t, size)
	for _, tt := range []struct {
		name   string
		target ssh.Target
		left   []byte
		sent   int64
	}{
		{"partial", target, content[:had], size - 2*block},
		{"partial, by the stream", plain, content[:had], size - 2*block},
		{"hole", target, append(append(bytes.Clone(content[:5<<20]), make([]byte, 32<<10)...), content[5<<20+32<<10:]...), size - block},
		{"complete", target, content, 0},
		{"too long", target, append(bytes.Clone(content), 1), size - 3*block},
		{"other content", target, make([]byte, had), size},
	} {
		t.Run(tt.name, func(t *testing.T) {
			name := ssh.NewToken()
			old, _, err := stage(t.Context(), t, dial(t, target), name, tt.left, nil)
			if err != nil {
				t.Fatal(err)
			}
			// Simulate the SFTP server of a lost connection, which keeps the partial file open.
			stale, err := os.OpenFile(old, os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer stale.Close()
			path, sent, err := stage(t.Context(), t, dial(t, tt.target), name, content, nil)
			if err != nil || sent != tt.sent {
				t.Fatalf("sent %d bytes, want %d: %v", sent, tt.sent, err)
			}
			if _, err := stale.WriteString("late"); err != nil {
				t.Fatal(err)
			}
			wantFile(t, path, content)
			if _, err := os.Stat(old); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the partial file: %v", err)
			}
		})
	}
	t.Run("canceled", func(t *testing.T) {
		c, name := dial(t, target), ssh.NewToken()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, _, err := stage(ctx, t, c, name, content, func(sent int64) {
			if sent > 12<<20 {
				cancel()
				<-c.Done()
			}
		})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("Upload = %v", err)
		}
		c.Close()
		path, sent, err := stage(t.Context(), t, dial(t, target), name, content, nil)
		if err != nil || sent > size-block {
			t.Fatalf("sent %d bytes: %v", sent, err)
		}
		wantFile(t, path, content)
	})
	t.Run("directory that is not private", func(t *testing.T) {
		name := ssh.NewToken()
		old, _, err := stage(t.Context(), t, dial(t, target), name, content, nil)
		if err := errors.Join(err, os.Chmod(filepath.Dir(old), 0o777)); err != nil {
			t.Fatal(err)
		}
		if _, sent, err := stage(t.Context(), t, dial(t, target), name, content, nil); err != nil || sent != size {
			t.Errorf("sent %d bytes: %v", sent, err)
		}
	})
}

func TestOpenSSHFullDisk(t *testing.T) {
	needLab(t)
	target, _ := startSSHD(t, withSFTP)
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("mount: %v: %s", err, out)
	}
	t.Cleanup(func() { exec.Command("umount", "-l", dir).Run() })
	err := upload(t.Context(), dial(t, target), bytes.NewReader(make([]byte, 2<<20)), 2<<20, dir+"/file", nil)
	if err == nil || !strings.Contains(err.Error(), "No space left on device") {
		t.Errorf("Upload = %v", err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind %v", left)
	}
}

// A user with sudo downloads root's files from an SFTP server that sudo starts.
func TestDownloadWithSudo(t *testing.T) {
	if found, _ := filepath.Glob("/usr/lib*/openssh/sftp-server"); len(found) == 0 {
		t.Skip("OpenSSH's sftp-server is not installed")
	}
	content := randomBytes(t, 9<<20) // large enough that a download without SFTP would need two scripts
	path := write(t, string(content))
	for password, sudo := range map[ssh.Password]string{"right one": askingSudo, "": `echo lecture; shift 2; exec "$@"`} {
		s := sudoServer(t, sudo)
		c := become(t, s, password)
		if _, err := c.Run(t.Context(), ssh.Command{Root: true}); err != nil {
			t.Fatal(err)
		}
		before := s.Counts().Execs
		var got bytes.Buffer
		if err := c.Download(t.Context(), path, 0, &got); err != nil || !bytes.Equal(got.Bytes(), content) || s.Counts().Execs != before+1 {
			t.Errorf("Download: %d bytes with %d scripts, %v", got.Len(), s.Counts().Execs-before, err)
		}
	}
}

// An upload returns when its context is done, even if the network drops all packets.
func TestSFTPOnADeadNetwork(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{SFTP: true})
	defer s.Thaw()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := upload(ctx, dial(t, s.Target("emei")), bytes.NewReader(make([]byte, 9<<20)), 9<<20, s.Dir+"/file", func(int64) {
		s.Freeze()
		cancel()
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Upload = %v", err)
	}
}
