package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/provision/archive"
	"github.com/kinstall/kinstall/provision/fleet"
)

// Snapshot implements connectedFleet. It returns a fake etcd snapshot at revision 41, which
// contains only a database header.
func (f *fakeFleet) Snapshot(_ context.Context, from string) (*fleet.Snapshot, error) {
	f.calls = append(f.calls, "snapshot "+from)
	if f.snapshotErr != nil {
		return nil, f.snapshotErr
	}
	content := make([]byte, 4096)
	copy(content[16:], []byte{0xed, 0xda, 0x0c, 0xed})
	sum := sha256.Sum256(content)
	content = append(content, sum[:]...)
	return &fleet.Snapshot{ReadCloser: io.NopCloser(bytes.NewReader(content)), Member: "emei", Size: int64(len(content)), Revision: 41, Version: "3.6.16"}, nil
}

// Before implements connectedFleet. It returns a fake snapshot of the data that etcd had
// before the last restore. The snapshot has the same content as the result of Snapshot, and is
// dated one hour before the harness's clock.
func (f *fakeFleet) Before(ctx context.Context) (*fleet.Snapshot, error) {
	s, err := f.Snapshot(ctx, "before")
	if err == nil {
		s.Taken, s.Seen = time.Date(2026, 3, 14, 8, 26, 53, 0, time.UTC), 4141
	}
	return s, err
}

func TestBackup(t *testing.T) {
	th := newTestHarness(t)
	write(t, "lab.hcl", labInventory+"\npki {\n  dir = \"authorities\"\n}\n")
	write(t, "lab.lock.hcl", "")
	if err := os.Mkdir("authorities", 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, "authorities/ca.key", "the key of everything")
	write(t, "secret", "sesame\n")
	if err := os.Chmod("secret", 0o600); err != nil {
		t.Fatal(err)
	}
	const name = "wuxia-20260314T092653Z.backup"
	if code := th.run("backup", "lab.hcl", "-archive-passphrase-file", "secret"); code != exit.OK || !strings.Contains(th.out.String(), name) {
		t.Fatalf("exit code %d: %s%s", code, th.out.String(), th.err.String())
	}
	info, err := os.Stat(name)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	a, err := archive.Open(name, func() (string, error) { return "sesame", nil })
	if err != nil || a.Cluster != "wuxia" || a.Revision != 41 {
		t.Errorf("%+v, %v", a, err)
	}

	if code := th.run("backup", "lab.hcl", "-no-encryption", "-out", name); code != exit.Failure || !strings.Contains(th.err.String(), "already exists and was not overwritten") {
		t.Errorf("exit code %d over a file that is there: %s", code, th.err.String())
	}
	th.fleet.snapshotErr = errors.New("emei: connection refused")
	if code := th.run("backup", "lab.hcl", "-no-encryption", "-out", "other"); code != exit.Failure || !strings.Contains(th.err.String(), "connection refused") {
		t.Errorf("exit code %d without etcd: %s", code, th.err.String())
	}
	if entries, _ := os.ReadDir("."); len(entries) != 5 {
		t.Errorf("files are left behind: %v", entries)
	}
}

func TestBackupUsageErrors(t *testing.T) {
	th := newTestHarness(t)
	for _, test := range []struct {
		args []string
		says string
	}{
		{nil, "there is no terminal for the prompt"},
		{[]string{"-no-encryption", "-from", "huashan"}, `-from: there is no etcd member named "huashan"`},
		{[]string{"-no-encryption", "-archive-passphrase-file", "x"}, "can't be used together"},
	} {
		if code := th.run(append([]string{"backup", "lab.hcl"}, test.args...)...); code != exit.Failure || !strings.Contains(th.err.String(), test.says) {
			t.Errorf("%v: exit code %d, %s", test.args, code, th.err.String())
		}
	}
	if len(th.fleet.calls) > 0 {
		t.Errorf("hosts were asked: %v", th.fleet.calls)
	}
}

// -clear is the older name of -no-encryption. Both write a backup that opens without a passphrase.
func TestBackupWithoutEncryption(t *testing.T) {
	for _, flag := range []string{"-no-encryption", "-clear"} {
		t.Run(flag, func(t *testing.T) {
			th := backedUpLab(t)
			if code := th.run("backup", "lab.hcl", flag, "-out", "plain.backup"); code != exit.OK {
				t.Fatal(th.err.String())
			}
			if _, err := archive.Open("plain.backup", func() (string, error) { return "", errors.New("the backup is encrypted") }); err != nil {
				t.Error(err)
			}
		})
	}
}
