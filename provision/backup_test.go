package provision

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/templates"
)

// backedUp is a simulated etcd host for testing the backup script. Shell scripts replace etcd's
// tools.
type backedUp struct {
	t   *testing.T
	dir string
}

func newBackedUp(t *testing.T, after string) backedUp {
	t.Helper()
	h := backedUp{t, t.TempDir()}
	for _, dir := range []string{"bin", "backups"} {
		if err := os.Mkdir(filepath.Join(h.dir, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	script := templates.New().Render("usr/local/lib/kinstall/backup.sh", map[string]any{
		"Directory": h.dir + "/backups", "First": 3, "After": after,
		"Endpoint": "127.0.0.1:2379", "Authority": "/pki/ca.crt", "Certificate": "/pki/backup.crt", "Key": "/pki/backup.key",
	})
	h.program("backup.sh", string(script))
	h.program("systemctl", "#!/bin/sh\nexit 0\n")
	h.program("date", "#!/bin/sh\necho 20270102T030405Z\n")
	h.program("df", "#!/bin/sh\necho header\necho disk 9 9 1000 0% /\n")
	h.leads("7", 100)
	h.snapshot("database", 41)
	return h
}

func (h backedUp) program(name, text string) {
	h.t.Helper()
	writeProgram(h.t, filepath.Join(h.dir, "bin", name), text)
}

func (h backedUp) file(name, text string) {
	h.t.Helper()
	if err := os.WriteFile(filepath.Join(h.dir, name), []byte(text), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

// The method leads sets the leader's ID and the database size, in KiB, that the fake etcdctl
// reports. The host's own member ID is 7.
func (h backedUp) leads(leader string, size int) {
	h.program("etcdctl", fmt.Sprintf(`#!/bin/sh
if [ "$1" = endpoint ]; then
	printf '"MemberID" : 7\n"DBSize" : %d\n"DBSizeInUse" : 1\n"Leader" : %s\n'
	cat %[3]s/header
	exit
fi
case $1 in
get) cat %[3]s/counter 2>/dev/null || true ;;
put) test ! -e %[3]s/full && echo "$3" >%[3]s/counter ;;
*) cp %[3]s/served "$3" ;;
esac
`, size*1024, leader, h.dir))
}

// The method snapshot sets the content of the snapshot that etcd serves. The checksum is valid only
// if content is "database".
func (h backedUp) snapshot(content string, revision int) {
	h.t.Helper()
	sum := sha256.Sum256([]byte("database"))
	if err := os.WriteFile(filepath.Join(h.dir, "served"), append([]byte(content), sum[:]...), 0o600); err != nil {
		h.t.Fatal(err)
	}
	h.file("header", fmt.Sprintf("\"ClusterID\" : 5\n\"Revision\" : %d\n", revision))
	h.program("etcdutl", fmt.Sprintf("#!/bin/sh\nprintf '\"Revision\" : %d\\n\"Keys\" : 3\\n'\n", revision))
}

func (h backedUp) run(args ...string) (out string, err error) {
	cmd := exec.Command(filepath.Join(h.dir, "bin/backup.sh"), args...)
	cmd.Env = append(os.Environ(), "PATH="+h.dir+"/bin:"+os.Getenv("PATH"))
	text, err := cmd.CombinedOutput()
	return strings.ReplaceAll(string(text), h.dir, ""), err
}

func (h backedUp) kept() []string {
	h.t.Helper()
	entries, err := os.ReadDir(filepath.Join(h.dir, "backups"))
	if err != nil {
		h.t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names
}

func (h backedUp) keeps(when string, want ...string) {
	h.t.Helper()
	if got := h.kept(); !slices.Equal(got, want) {
		h.t.Errorf("%s it keeps %q, want %q", when, got, want)
	}
}

func TestBackupKeepsTheLast(t *testing.T) {
	h := newBackedUp(t, `echo "sent $(basename "$SNAPSHOT")" && test ! -e refuse`)
	for revision := 41; revision < 44; revision++ {
		h.snapshot("database", revision)
		out, err := h.run()
		want := fmt.Sprintf("snapshot: /backups/etcd-20270102T030405Z-r%d.db, 3 keys\nsent etcd-20270102T030405Z-r%[1]d.db\n", revision)
		if err != nil || out != want {
			t.Fatalf("%v, %s, want %s", err, out, want)
		}
	}
	h.keeps("after three", "etcd-20270102T030405Z-r42.db", "etcd-20270102T030405Z-r43.db")
	info, err := os.Stat(filepath.Join(h.dir, "backups", "etcd-20270102T030405Z-r43.db"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, mode %v", err, info.Mode())
	}

	// If a snapshot can't be copied off the host, the backup fails. The snapshot stays on the host,
	// like the snapshot of a successful backup.
	if err := os.WriteFile(filepath.Join(h.dir, "backups", "refuse"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h.snapshot("database", 44)
	if out, err := h.run(); err == nil || !strings.Contains(out, "was not sent away: the command ended with exit code 1\n") {
		t.Errorf("%v, %s", err, out)
	}
	h.keeps("after one that was not sent", "etcd-20270102T030405Z-r43.db", "etcd-20270102T030405Z-r44.db", "refuse")
}

func TestBackupThatFailsRemovesNothing(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(backedUp)
		says   string // "" means success
	}{
		{"another leads", func(h backedUp) { h.leads("8", 100) }, ""},
		{"etcd is down", func(h backedUp) { h.program("systemctl", "#!/bin/sh\nexit 3\n") }, ""},
		{"no answer", func(h backedUp) { h.program("etcdctl", "#!/bin/sh\necho refused >&2\nexit 1\n") }, "refused\nrefused\n"},
		{"no disk space", func(h backedUp) { h.leads("7", 501) }, "not enough disk space for a snapshot in /backups: 1002 KiB are needed (twice the size of the database), 1000 KiB are free\n"},
		{"truncated", func(h backedUp) { h.snapshot("data", 41) }, "the snapshot does not have the checksum that etcd sent with it\n"},
		{"unreadable", func(h backedUp) { h.program("etcdutl", "#!/bin/sh\necho invalid database >&2\nexit 1\n") }, "invalid database\n"},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := newBackedUp(t, "")
			for _, name := range []string{"etcd-1.db", "etcd-2.db", "etcd-3.db"} {
				if err := os.WriteFile(filepath.Join(h.dir, "backups", name), nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			test.change(h)
			if out, err := h.run(); out != test.says || (err == nil) != (test.says == "") {
				t.Errorf("%v, %q, want %q", err, out, test.says)
			}
			if got := slices.DeleteFunc(h.kept(), func(name string) bool { return name == "new.db" }); len(got) != 3 {
				t.Errorf("left are %q", got)
			}
		})
	}
}

// The method take runs a backup at the given revision and expects success.
func (h backedUp) take(revision int, args ...string) {
	h.t.Helper()
	h.snapshot("database", revision)
	if out, err := h.run(args...); err != nil {
		h.t.Fatalf("revision %d: %v: %s", revision, err, out)
	}
}

func snapshotNames(suffixes ...string) (names []string) {
	for _, suffix := range suffixes {
		names = append(names, "etcd-20270102T030405Z-r"+suffix+".db")
	}
	return names
}

func TestBackupKeepsAnEarlierHistory(t *testing.T) {
	for name, diverge := range map[string]func(backedUp){
		"emptied, with a higher revision":     func(h backedUp) { h.file("counter", "") },
		"rolled back, with a higher revision": func(h backedUp) { h.file("counter", "1") },
		"another cluster ID":                  func(h backedUp) { h.file("header", "\"ClusterID\" : 6\n\"Revision\" : 50\n") },
		"snapshots of an earlier kinstall, and a revision that catches up": func(h backedUp) {
			h.file("counter", "")
			if err := os.Remove(filepath.Join(h.dir, "backups/.history")); err != nil {
				h.t.Fatal(err)
			}
			h.snapshot("database", 10)
			if out, err := h.run(); err == nil {
				h.t.Errorf("a lower revision is accepted: %s", out)
			}
			h.snapshot("database", 50)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newBackedUp(t, "")
			h.take(41)
			h.take(42)
			h.snapshot("database", 50)
			diverge(h)
			for range 2 {
				if out, err := h.run(); err == nil || !strings.Contains(out, "does not continue the history") {
					t.Errorf("%v: %s", err, out)
				}
			}
			h.keeps("before the new history is accepted", snapshotNames("41", "42")...)

			h.file("backups/.earlier-history", strings.Join(h.kept(), "\n")+"\n")
			for revision := 51; revision <= 53; revision++ {
				h.take(revision)
			}
			h.keeps("afterwards", snapshotNames("41", "42", "52", "53")...)
		})
	}
}

// timesOut makes the nth request from now on fail. The file "requests" lists all requests.
func (h backedUp) timesOut(n int) {
	h.t.Helper()
	if err := os.Rename(filepath.Join(h.dir, "bin/etcdctl"), filepath.Join(h.dir, "bin/answer")); err != nil {
		h.t.Fatal(err)
	}
	h.program("etcdctl", fmt.Sprintf(`#!/bin/sh
echo "$*" >>../requests
if [ "$(wc -l <../requests)" -ne %d ]; then exec answer "$@"; fi
echo "Error: etcdserver: request timed out" >&2
exit 1
`, n))
}

func TestBackupSurvivesOneTimeout(t *testing.T) {
	for request := 1; ; request++ {
		h := newBackedUp(t, "echo sent")
		h.take(41)
		h.snapshot("database", 42)
		h.timesOut(request)
		when := fmt.Sprintf("after a timeout of request %d", request)
		out, err := h.run()
		if err != nil || strings.Count(out, "sent\n") != 1 {
			t.Errorf("%s: %v: %s", when, err, out)
		}
		h.keeps(when, snapshotNames("41", "42")...)
		if history, err := os.ReadFile(filepath.Join(h.dir, "backups/.history")); string(history) != "5 7 2\n" {
			t.Errorf("%s the history is %q: %v", when, history, err)
		}
		if requests, _ := os.ReadFile(filepath.Join(h.dir, "requests")); strings.Count(string(requests), "\n") < request {
			return // every request has timed out in one run
		}
	}
}

func TestBackupAfterATimeoutThatChangedTheLeader(t *testing.T) {
	h := newBackedUp(t, "")
	h.leads("8", 100)
	h.timesOut(1)
	h.take(41)
	h.keeps("as the former leader", snapshotNames("41")...)
}

func TestBackupOfAFullDatabase(t *testing.T) {
	h := newBackedUp(t, "")
	h.take(41)
	h.file("full", "")
	h.take(42)
	h.take(43)
	h.keeps("while etcd rejects writes", snapshotNames("42", "43")...)
}

func TestBackupBeforeAChange(t *testing.T) {
	h := newBackedUp(t, "")
	h.take(41)
	h.take(42)
	h.leads("8", 100) // another member is the leader, but a backup before a change must be taken anyway
	for revision := 43; revision <= 48; revision++ {
		h.take(revision, "members")
	}
	h.keeps("after six applies of one change", snapshotNames("41", "42", "43-before-members", "48-before-members")...)
	for i, change := range []string{"a", "b", "c"} {
		h.take(50+i, change)
	}
	h.leads("7", 100)
	h.take(60)
	h.keeps("after more changes", snapshotNames("42", "48-before-members", "50-before-a", "51-before-b", "52-before-c", "60")...)
}
