package ssh_test

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kinstall/kinstall/provision/ssh"
)

// slowLink is a TCP proxy that delays both directions, without limiting the bandwidth.
type slowLink struct {
	port int
	sent atomic.Int64 // bytes from clients
	cut  atomic.Int64 // if not 0, the proxy breaks the connection once, after this many bytes
}

func newSlowLink(t *testing.T, to int, roundTrip time.Duration) *slowLink {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	l := &slowLink{port: listener.Addr().(*net.TCPAddr).Port}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(to))
			if err != nil {
				client.Close()
				continue
			}
			go delay(client, server, roundTrip/2, func(int) bool { return true })
			go delay(server, client, roundTrip/2, func(n int) bool {
				sent, cut := l.sent.Add(int64(n)), l.cut.Load()
				return cut == 0 || sent < cut || !l.cut.CompareAndSwap(cut, 0)
			})
		}
	}()
	return l
}

// delay copies data between two connections with added latency. If the callback returns false, the
// data in transit is dropped.
func delay(to, from net.Conn, by time.Duration, pass func(n int) bool) {
	type packet struct {
		due  time.Time
		data []byte
	}
	packets := make(chan packet, 1<<14)
	defer close(packets)
	go func() {
		defer to.Close()
		for p := range packets {
			time.Sleep(time.Until(p.due))
			to.Write(p.data)
		}
	}()
	for buffer := make([]byte, 256<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		if !pass(n) {
			from.Close()
			to.Close()
			return
		}
		packets <- packet{time.Now().Add(by), bytes.Clone(buffer[:n])}
	}
}

// TestBenchmarkUpload compares the time of Upload with the time of scp over the same link. Both
// times include the login. It also counts the bytes that Upload sends again after a broken
// connection.
func TestBenchmarkUpload(t *testing.T) {
	if parts := strings.Split(os.Getenv("KINSTALL_TESTS"), ","); !slices.Contains(parts, "bench") && !slices.Contains(parts, "all") {
		t.Skip("part of make bench")
	}
	const size = 200_000_000
	target, _ := startSSHD(t, withSFTP)
	link := newSlowLink(t, target.Port, 50*time.Millisecond)
	key, err := os.ReadFile(filepath.Join(filepath.Dir(target.KnownHosts), "host_ecdsa.pub"))
	if err != nil {
		t.Fatal(err)
	}
	target.Port, target.KnownHosts = link.port, write(t, fmt.Sprintf("[127.0.0.1]:%d %s", link.port, key))
	content := randomBytes(t, size)
	local := write(t, string(content))

	begin := time.Now()
	c := dial(t, target)
	path, _, err := stage(t.Context(), t, c, "whole", content, nil)
	if err != nil {
		t.Fatal(err)
	}
	ours, whole := time.Since(begin), link.sent.Load()
	wantFile(t, path, content)

	begin = time.Now()
	if out, err := exec.CommandContext(t.Context(), "scp", "-q", "-F", "none", "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes", "-o", "UserKnownHostsFile="+target.KnownHosts,
		"-i", target.KeyFiles[0], "-P", strconv.Itoa(link.port), local, target.User+"@127.0.0.1:"+path+".scp").CombinedOutput(); err != nil {
		t.Fatalf("scp: %v: %s", err, out)
	}
	theirs := time.Since(begin)
	t.Logf("200 MB at 50 ms: kinstall %.1f s, scp %.1f s, ratio %.2f", ours.Seconds(), theirs.Seconds(), ours.Seconds()/theirs.Seconds())

	link.sent.Store(0)
	link.cut.Store(whole * 9 / 10)
	name := ssh.NewToken()
	if _, _, err := stage(t.Context(), t, c, name, content, nil); !ssh.IsConnectionLost(err) {
		t.Fatalf("Upload = %v", err)
	}
	link.sent.Store(0)
	if path, _, err = stage(t.Context(), t, dial(t, target), name, content, nil); err != nil {
		t.Fatal(err)
	}
	wantFile(t, path, content)
	after := 100 * float64(link.sent.Load()) / float64(whole)
	t.Logf("after a break at 90 %%: %.1f %% sent, of which 10 %% had never been sent", after)
	if after >= 15 {
		t.Error("want less than 15 %")
	}
}
