package ssh_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/provision/ssh"
	"github.com/kinstall/kinstall/provision/sshtest"
)

// askingSudo reads a password as sudo does: a byte at a time, from standard input.
const askingSudo = `[ "$1" != -n ] || { echo 'sudo: a password is required' >&2; exit 1; }
for try in 1 2 3; do
	IFS= read -r given || { echo "sudo: no password was provided" >&2; break; }
	echo "$given" >>"$HOME/tried"
	if [ "$given" = 'right one' ]; then
		while [ "$1" != -- ]; do shift; done
		shift
		exec "$@"
	fi
	echo 'Sorry, try again.' >&2
done
echo "sudo: $try incorrect password attempts" >&2
exit 1
`

func sudoServer(t *testing.T, body string) *sshtest.Server {
	t.Helper()
	bin, home := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "sudo"), []byte("#!/bin/sh\n"+body), 0o700); err != nil {
		t.Fatal(err)
	}
	return sshtest.New(t, sshtest.Options{Dir: home, Env: []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + home}})
}

func become(t *testing.T, s *sshtest.Server, password ssh.Password) *ssh.Client {
	t.Helper()
	d := ssh.NewDialer(ssh.Options{BecomePassword: password})
	t.Cleanup(func() { d.Close() })
	target := s.Target("emei")
	target.User, target.Become = "operator", true
	c, err := d.Dial(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestBecomeWithPassword(t *testing.T) {
	s := sudoServer(t, askingSudo)
	c := become(t, s, "right one")
	for range 2 {
		got, err := c.Run(t.Context(), ssh.Command{Script: "echo ran; cat", Stdin: []byte("payload\n\xff"), Root: true})
		if err != nil || string(got.Stdout) != "ran\npayload\n\xff" {
			t.Fatalf("%q, %v", got.Stdout, err)
		}
	}
	lock, err := c.Hold(t.Context(), filepath.Join(s.Dir, "lock"), ssh.Claim{Holder: "test", Token: ssh.NewToken()})
	if err != nil {
		t.Fatal(err)
	}
	lock.Release()
	for _, line := range s.Commands() {
		if strings.Contains(line, "right") {
			t.Errorf("the password stands in a command line: %s", line)
		}
	}
}

func TestBecomeWithoutNeed(t *testing.T) {
	s := sudoServer(t, `while [ "$1" != -- ]; do shift; done; shift; exec "$@"`)
	got, err := become(t, s, "right one").Run(t.Context(), ssh.Command{Script: "echo ran", Root: true})
	if err != nil || string(got.Stdout) != "ran\n" {
		t.Fatalf("%q, %v", got.Stdout, err)
	}
}

// If sudo requires the password during the initial check but not when the command runs, the unread
// password must not reach the script or its output.
func TestBecomePasswordLeftOver(t *testing.T) {
	s := sudoServer(t, `[ "$1" != -n ] || exit 1
while [ "$1" != -- ]; do shift; done; shift; exec "$@"`)
	got, err := become(t, s, "right one").Run(t.Context(), ssh.Command{Script: "echo ran; cat", Stdin: []byte("payload"), Root: true})
	if err != nil || string(got.Stdout) != "ran\npayload" {
		t.Fatalf("%q, %v", got.Stdout, err)
	}
}

func TestBecomeWithWrongPassword(t *testing.T) {
	s := sudoServer(t, askingSudo)
	c := become(t, s, "wrong one")
	for range 2 {
		_, err := c.Run(t.Context(), ssh.Command{Script: "echo ran", Root: true})
		if err == nil || !strings.Contains(err.Error(), "rejected the password") || strings.Contains(err.Error(), "wrong one") || ssh.Hint(err) == "" {
			t.Fatalf("%v", err)
		}
	}
	tried, err := os.ReadFile(filepath.Join(s.Dir, "tried"))
	if err != nil || string(tried) != "wrong one\n" {
		t.Errorf("sudo was given %q (%v), want the password, once", tried, err)
	}
}
