package ssh_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/kinstall/kinstall/provision/ssh"
	"github.com/kinstall/kinstall/provision/sshtest"
)

// dialRaw connects directly with the SSH library, bypassing this package.
func dialRaw(t *testing.T, s *sshtest.Server) *gossh.Client {
	t.Helper()
	pem, err := os.ReadFile(s.ClientKey)
	if err != nil {
		t.Fatal(err)
	}
	key, err := gossh.ParsePrivateKey(pem)
	if err != nil {
		t.Fatal(err)
	}
	c, err := gossh.Dial("tcp", s.Addr(), &gossh.ClientConfig{
		User: "root", Auth: []gossh.AuthMethod{gossh.PublicKeys(key)}, HostKeyCallback: gossh.FixedHostKey(s.HostKey),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func upload(ctx context.Context, c *ssh.Client, r io.Reader, size int64, path string, progress func(int64)) error {
	return c.Upload(ctx, ssh.File{Path: path, Content: r, Size: size, Progress: progress})
}

// One command uploads several files. Either all of them are stored, or none.
func TestUploadSeveral(t *testing.T) {
	c := dial(t, sshtest.New(t, sshtest.Options{}).Target("emei"))
	sizes := []int{3<<20 + 1, 0, 1 << 20, 1, 2<<20 - 1}
	for short := -1; short < len(sizes); short++ {
		dir, contents := t.TempDir(), map[string][]byte{}
		var files []ssh.File
		for i, size := range sizes {
			path := filepath.Join(dir, "it's "+string(rune('a'+i)))
			if contents[path] = randomBytes(t, size); i == short {
				size++
			}
			files = append(files, ssh.File{Path: path, Content: iotest.DataErrReader(bytes.NewReader(contents[path])), Size: int64(size)})
		}
		err := c.Upload(t.Context(), files...)
		if short >= 0 {
			if left, _ := os.ReadDir(dir); err == nil || len(left) > 0 {
				t.Errorf("file %d is too short: Upload = %v, and leaves %v", short, err, left)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		for path, want := range contents {
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s: %d bytes for %d, %v", path, len(got), len(want), err)
			}
		}
	}
}

func TestUpload(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	c := dial(t, s.Target("emei"))
	for _, size := range []int{0, 1, 32 << 10, 5<<20 + 13} {
		content := randomBytes(t, size)
		path := filepath.Join(s.Dir, digest(content))
		var sent int64
		// Wrap the content, so that Upload can't detect its size from the reader.
		src := io.MultiReader(iotest.HalfReader(bytes.NewReader(content)))
		if err := upload(t.Context(), c, src, int64(size), path, func(n int64) { sent = n }); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if digest(got) != digest(content) || sent != int64(size) {
			t.Errorf("%d bytes: %d arrived, progress says %d", size, len(got), sent)
		}
		if info, _ := os.Stat(path); info.Mode().Perm() != 0o600 {
			t.Errorf("mode %v", info.Mode())
		}
	}
}

func TestUploadFailures(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	c := dial(t, s.Target("emei"))
	content := randomBytes(t, 3<<20)
	broken := errors.New("the disk is on fire")
	for _, tt := range []struct {
		name   string
		reader io.Reader
		size   int64
		want   string
	}{
		{"local read error", io.MultiReader(bytes.NewReader(content), iotest.ErrReader(broken)), 4 << 20, broken.Error()},
		{"too short", bytes.NewReader(content), 4 << 20, "3145728 of 4194304 bytes arrived"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(s.Dir, "partial")
			err := upload(t.Context(), c, tt.reader, tt.size, path, nil)
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.HasPrefix(err.Error(), "emei: upload "+path) {
				t.Errorf("Upload = %v", err)
			}
			if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the partial file: %v", err)
			}
		})
	}
	t.Run("existing file", func(t *testing.T) {
		path := filepath.Join(s.Dir, "existing")
		if err := os.WriteFile(path, []byte("keep"), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := upload(t.Context(), c, bytes.NewReader(content), int64(len(content)), path, nil); err == nil || !strings.Contains(err.Error(), "exist") {
			t.Errorf("Upload = %v", err)
		}
		if got, _ := os.ReadFile(path); string(got) != "keep" {
			t.Errorf("the file now holds %d bytes", len(got))
		}
	})
	t.Run("no such directory", func(t *testing.T) {
		err := upload(t.Context(), c, bytes.NewReader(content), int64(len(content)), filepath.Join(s.Dir, "no", "file"), nil)
		if err == nil || !strings.Contains(err.Error(), "exist") {
			t.Errorf("Upload = %v", err)
		}
	})
	t.Run("cancelled", func(t *testing.T) {
		path := filepath.Join(s.Dir, "cancelled")
		ctx, cancel := context.WithCancel(t.Context())
		err := upload(ctx, c, bytes.NewReader(content), int64(len(content)), path, func(n int64) {
			if n > 1<<20 {
				cancel()
			}
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("Upload = %v", err)
		}
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the partial file: %v", err)
		}
	})
	t.Run("connection lost", func(t *testing.T) {
		err := upload(t.Context(), c, bytes.NewReader(content), int64(len(content)), filepath.Join(s.Dir, "lost"), func(n int64) {
			if n > 1<<20 {
				s.DropConnections()
			}
		})
		if !ssh.IsTransient(err) {
			t.Errorf("Upload = %v", err)
		}
	})
}

func TestStagingDir(t *testing.T) {
	s := sshtest.New(t, sshtest.Options{})
	c := dial(t, s.Target("emei"))
	dir, err := c.StagingDir(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if again, err := c.StagingDir(t.Context()); err != nil || again != dir {
		t.Errorf("StagingDir again = %q, %v", again, err)
	}
	info, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	if info.Mode() != os.ModeDir|0o700 {
		t.Errorf("mode %v", info.Mode())
	}
	if err := upload(t.Context(), c, strings.NewReader("x"), 1, dir+"/file", nil); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory after Close: %v", err)
	}
}

// Staging directories of lost connections are removed once they are old enough to be unused.
func TestStagingDirRemovesStaleOnes(t *testing.T) {
	leave := func(age time.Duration) string {
		dir := fmt.Sprintf("%s%010d", strings.TrimRight(ssh.StagingTemplate, "X"), time.Now().UnixNano()%1e10)
		err := os.Mkdir(dir, 0o700)
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "file"), nil, 0o600)
		}
		if err == nil {
			err = os.Chtimes(dir, time.Time{}, time.Now().Add(-age))
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
		return dir
	}
	old, young := leave(25*time.Hour), leave(time.Hour)
	s := sshtest.New(t, sshtest.Options{})
	if _, err := dial(t, s.Target("emei")).StagingDir(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(old); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("one of yesterday: %v", err)
	}
	if _, err := os.Stat(young); err != nil {
		t.Errorf("one that may be in use: %v", err)
	}
}

func TestTunnel(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) }))
	t.Cleanup(web.Close)
	s := sshtest.New(t, sshtest.Options{})
	c := dial(t, s.Target("emei"))
	transport := &http.Transport{DialContext: c.DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	content := randomBytes(t, 3<<20)
	resp, err := (&http.Client{Transport: transport}).Post(web.URL, "", bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(resp.Body)
	resp.Body.Close()
	if err != nil || digest(got) != digest(content) {
		t.Errorf("%d bytes came back, %v", len(got), err)
	}
}

func TestTunnelDeadlines(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	accepted := make(chan net.Conn, 1)
	go func() {
		if conn, err := listener.Accept(); err == nil {
			accepted <- conn
		}
	}()
	s := sshtest.New(t, sshtest.Options{})
	c := dial(t, s.Target("emei"))
	conn, err := c.DialContext(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	peer := <-accepted
	defer peer.Close()
	if got := conn.RemoteAddr().String(); got != listener.Addr().String() {
		t.Errorf("remote address %s", got)
	}

	// A deadline ends a Read, and the connection stays usable.
	if err := conn.SetReadDeadline(time.Now().Add(20 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 16)
	var netErr net.Error
	if _, err := conn.Read(buf); !errors.As(err, &netErr) || !netErr.Timeout() {
		t.Errorf("Read = %v", err)
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		t.Fatal(err)
	}
	if _, err := peer.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	if n, err := conn.Read(buf); err != nil || string(buf[:n]) != "hello" {
		t.Errorf("Read = %q, %v", buf[:n], err)
	}

	// Close unblocks a Read, even on a dead network. The peer receives all written data before it
	// sees the end of the connection.
	if _, err := conn.Write([]byte("bye")); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		_, err := conn.Read(make([]byte, 1))
		ended <- err
	}()
	s.Freeze()
	conn.Close()
	if err := <-ended; err == nil {
		t.Error("Read succeeded after Close")
	}
	s.Thaw()
	if got, err := io.ReadAll(peer); err != nil || string(got) != "bye" {
		t.Errorf("the peer read %q, %v", got, err)
	}
}

func TestTunnelFailures(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed := listener.Addr().String()
	listener.Close()
	c := dial(t, sshtest.New(t, sshtest.Options{}).Target("emei"))
	if _, err := c.DialContext(t.Context(), "tcp", closed); !ssh.IsTransient(err) || !strings.Contains(err.Error(), "emei: open tunnel to "+closed) {
		t.Errorf("DialContext = %v", err)
	}
	c = dial(t, sshtest.New(t, sshtest.Options{NoForwarding: true}).Target("emei"))
	if _, err := c.DialContext(t.Context(), "tcp", closed); err == nil || ssh.IsTransient(err) || ssh.Hint(err) == "" {
		t.Errorf("DialContext = %v", err)
	}
}
