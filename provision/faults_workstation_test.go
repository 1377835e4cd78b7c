package provision

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// lockText is the desired content of the lock file.
var lockText = []byte(strings.Repeat("digest = \"0123456789abcdef\"\n", 1000))

// describeWorkstation adds the steps that write local files next to the inventory.
func (f *testFleet) describeWorkstation(t *testing.T) {
	t.Helper()
	for name, commonName := range map[string]string{"kubernetes": "kubernetes", "etcd": "etcd", "service-account": ""} {
		f.step(plan.Operator, resource.Authority{
			Name: name, CommonName: commonName, Validity: 24 * time.Hour, Exists: f.authorities.Exists(name), Certificate: f.authorities.Certificate(name),
		})
	}
	path := filepath.Join(filepath.Dir(f.inventory.PKI.Dir), "inventory.lock.hcl")
	before, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	f.step(plan.Operator, resource.LockFile{Path: path, Before: before, After: lockText})
}

// TestKilledWhileWritingBesideTheInventory kills an apply while it writes the lock file and the pki
// directory on the workstation. It repeats this for each file system event of the apply. The next
// apply must always succeed.
func TestKilledWhileWritingBesideTheInventory(t *testing.T) {
	needLab(t)
	t.Parallel()
	w := newFaultWorld(t, bare)
	events := w.killAtEvent(t, 0)
	if events < 10 {
		t.Fatalf("only %d events were seen", events)
	}
	step := 1
	if !allFaults() {
		step = events / 2
	}
	tested := 0
	defer func() {
		publish(t, fmt.Sprintf("While writing local files next to the inventory, an apply was killed at %d of %d file system events.\n", tested, events))
	}()
	for at := 1; at <= events; at += step {
		w.killAtEvent(t, at)
		tested++
		w.openAuthorities(t) // fails if a file is half written
		w.connectFor(t, 0)
		if _, err := w.applyVersion(t, founding, false); err != nil {
			t.Errorf("killed at event %d: the next apply: %v", at, err)
			continue
		}
		dir := filepath.Dir(w.inventory.PKI.Dir)
		if text, err := os.ReadFile(filepath.Join(dir, "inventory.lock.hcl")); err != nil || !bytes.Equal(text, lockText) {
			t.Errorf("killed at event %d: the lock file has %d bytes, %v", at, len(text), err)
		}
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if name := filepath.Base(path); strings.Contains(name, "new-") || strings.HasPrefix(name, ".kinstall") {
				t.Errorf("killed at event %d: %s was left behind", at, name)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
		w.openAuthorities(t)
		w.connectFor(t, 0)
		w.describe(t, founding)
		if found := changes(w.survey(t)); len(found) > 0 {
			t.Errorf("killed at event %d: the third run changes %v", at, found)
		}
	}
}

// killAtEvent runs an apply in an empty directory, and kills it at the file system event with the
// given number. If that number is 0, the apply is not killed. killAtEvent returns the number of
// events.
func (w *faultWorld) killAtEvent(t *testing.T, at int) int {
	t.Helper()
	w.Close()
	dir := filepath.Dir(w.inventory.PKI.Dir)
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		if err := os.RemoveAll(filepath.Join(dir, entry.Name())); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(w.inventory.PKI.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	watch, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, w.inventory.PKI.Dir} {
		if _, err := unix.InotifyAddWatch(watch, path, unix.IN_CREATE|unix.IN_MODIFY|unix.IN_CLOSE_WRITE|unix.IN_MOVED_TO|unix.IN_DELETE|unix.IN_ATTRIB); err != nil {
			t.Fatal(err)
		}
	}
	counted := make(chan int)
	go func() {
		seen, buffer := 0, make([]byte, 1<<16)
		for {
			n, err := unix.Read(watch, buffer)
			if err != nil || n == 0 {
				counted <- seen
				return
			}
			for offset := 0; offset < n; {
				name := buffer[offset+unix.SizeofInotifyEvent:]
				length := int(buffer[offset+12]) | int(buffer[offset+13])<<8
				offset += unix.SizeofInotifyEvent + length
				if bytes.HasPrefix(name[:length], []byte("end")) {
					counted <- seen
					return
				}
				if seen++; seen == at {
					_ = w.apply.Process.Kill()
				}
			}
		}
	}()
	w.restore(t)
	err = w.begin(t, attempt{To: founding})()
	if at == 0 && err != nil {
		t.Fatalf("without being killed: %v", err)
	}
	// Create one more file. Its event tells the counting goroutine that no more events follow.
	end := filepath.Join(dir, "end")
	if err := os.WriteFile(end, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	seen := <-counted
	if err := errors.Join(unix.Close(watch), os.Remove(end)); err != nil {
		t.Fatal(err)
	}
	return seen
}
