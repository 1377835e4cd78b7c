package provision

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
)

// The owner of a service's data directory is changed recursively. If the service runs as another
// user, it is stopped first. No file outside the directory changes its owner.
func TestDirectoryChangesOwner(t *testing.T) {
	t.Parallel()
	needRoot(t)
	const daemon = 1 // UID and GID of "daemon" on every Debian system
	other := exec.Command("sleep", "600")
	other.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: daemon, Gid: daemon}}
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { other.Process.Kill(); other.Wait() })

	for _, tt := range []struct {
		name, state string
		pid         int
		stopped     bool
	}{
		{"root's process runs", "active", os.Getpid(), true},
		{"the user's own process runs", "active", other.Process.Pid, false},
		{"it starts again and again", "activating", 0, true},
		{"nothing runs", "inactive", 0, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "shaolin")
			h := f.hosts["shaolin"]
			h.program(t, "systemctl", fmt.Sprintf(`case "$*" in
*ActiveState*) echo %s ;;
*MainPID*) echo %d ;;
stop*) echo "$*" >>"$HOST/journal" ;;
esac
`, tt.state, tt.pid))
			data := h.path("/data")
			for _, dir := range []string{data + "/member/wal", h.path("/outside")} {
				if err := os.MkdirAll(dir, 0o700); err != nil {
					t.Fatal(err)
				}
			}
			for _, file := range []string{data + "/member/wal/0.wal", data + "/a name\nwith a newline", h.path("/outside/file")} {
				if err := os.WriteFile(file, nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Symlink(h.path("/outside/file"), data+"/link"); err != nil {
				t.Fatal(err)
			}
			directory := resource.Directory{
				Path: data, Ownership: resource.Ownership{Mode: 0o700, Owner: "daemon", Group: "daemon"},
				Unit: "etcd.service", Inner: []string{data + "/member"},
			}
			f.step("shaolin", directory)
			f.mustApply(t, f.survey(t))

			err := filepath.Walk(data, func(path string, info os.FileInfo, err error) error {
				if err != nil {
					return err
				}
				if owner := info.Sys().(*syscall.Stat_t); owner.Uid != daemon || owner.Gid != daemon {
					t.Errorf("%q belongs to %d:%d", path, owner.Uid, owner.Gid)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if info, err := os.Stat(h.path("/outside/file")); err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 {
				t.Errorf("a file that a link leads to changed hands: %v", err)
			}
			want := ""
			if tt.stopped {
				want = "stop -- etcd.service"
			}
			if diff := cmp.Diff(want, strings.Join(h.journal(t), "\n")); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
			f.reconnect(t, fleet.Options{})
			if found := changes(f.survey(t)); len(found) > 0 {
				t.Errorf("the second plan changes %v", found)
			}
			// The plan detects a wrong owner even if only one subdirectory has it.
			if err := os.Chown(data+"/member", 0, 0); err != nil {
				t.Fatal(err)
			}
			f.reconnect(t, fleet.Options{})
			if found := changes(f.survey(t)); len(found) != 1 {
				t.Errorf("a directory of root's in it is not seen: %v", found)
			}
		})
	}
}

// If a directory's original owner no longer exists, the numeric UID is restored and no user is
// created.
func TestDirectoryReturnsToANumericOwner(t *testing.T) {
	t.Parallel()
	needRoot(t)
	bin, data := t.TempDir(), t.TempDir()
	for _, program := range []string{"systemctl", "groupadd", "useradd"} {
		(&testHost{bin: bin}).program(t, program, "if [ "+program+` != systemctl ]; then echo "$0 $*" >&2; exit 3; fi`)
	}
	if err := os.WriteFile(filepath.Join(data, "wal"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	const number = 424242
	sh := exec.Command("sh", "-eu")
	sh.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	sh.Stdin = strings.NewReader(fleet.ScriptHeader + hostapply.ChangeOwnerScript(resource.Directory{
		Path: data, Ownership: resource.Ownership{Mode: 0o700, Owner: fmt.Sprint(number), Group: fmt.Sprint(number)}, Unit: "etcd.service",
	}))
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, path := range []string{data, filepath.Join(data, "wal")} {
		info, err := os.Stat(path)
		if err != nil || info.Sys().(*syscall.Stat_t).Uid != number || info.Sys().(*syscall.Stat_t).Gid != number {
			t.Errorf("%s: %v, %v", path, info, err)
		}
	}
}
