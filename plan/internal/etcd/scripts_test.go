package etcd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/templates"
)

func touchFiles(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEtcdGuardAndDataScripts(t *testing.T) {
	for name, tt := range map[string]struct {
		files  []string
		starts bool
		want   string
	}{
		"data":                        {[]string{"etcd/member/wal/0.wal"}, true, ""},
		"a permit":                    {[]string{"permit"}, true, "no-wal\n"},
		"no directory":                {nil, false, "no-wal\n"},
		"a database without its log":  {[]string{"etcd/member/snap/db", "etcd/member/wal/0.tmp"}, false, "no-wal\n"},
		"member/ was renamed":         {[]string{"etcd/member.bak/wal/0.wal", "etcd/member.bak/wal/1.wal"}, false, "no-wal\nmoved /etcd/member.bak\n"},
		"the directory was renamed":   {[]string{"etcd.old/member/wal/0.wal"}, false, "no-wal\nmoved /etcd.old/member\n"},
		"data that kinstall replaced": {[]string{"etcd/member.before-1/wal/0.wal", "etcd/member.removed/wal/0.wal", "etcd/member.damaged-1/wal/0.wal"}, false, "no-wal\n"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "it's here")
			touchFiles(t, dir, tt.files...)
			guard := templates.New().Render(layout.EtcdGuardScript[1:], map[string]any{"Log": dir + "/etcd/member/wal", "Permit": dir + "/permit"})
			if out, err := exec.Command("sh", "-c", string(guard)).CombinedOutput(); (err == nil) != tt.starts {
				t.Errorf("the guard: %v: %s", err, out)
			}
			out, _ := exec.Command("sh", "-uc", etcdDataScript, "sh", dir+"/etcd").Output()
			if diff := cmp.Diff(tt.want, strings.ReplaceAll(string(out), dir, "")); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestEtcdHistoryScript(t *testing.T) {
	inv := &inventory.Inventory{}
	inv.Backup.Directory = filepath.Join(t.TempDir(), "it's here")
	expect := func(want string) {
		t.Helper()
		if out, _ := exec.Command("sh", "-uc", historyScript, "sh", inv.Backup.Directory).Output(); string(out) != want {
			t.Errorf("got %q, want %q", out, want)
		}
	}
	accept := func() {
		t.Helper()
		if out, err := exec.Command("sh", "-euc", "systemctl() { :; }\n"+acceptScript(inv)).CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
	}
	accept()
	touchFiles(t, inv.Backup.Directory, "new.db")
	expect("")
	touchFiles(t, inv.Backup.Directory, "etcd-20270101T000000Z-r99.db", "etcd-20270102T000000Z-r100-before-members.db", "etcd-20270103T000000Z-r7.db")
	expect("snapshot etcd-20270102T000000Z-r100-before-members.db\n")
	accept()
	expect("")
	touchFiles(t, inv.Backup.Directory, "etcd-20270104T000000Z-r8.db")
	expect("snapshot etcd-20270104T000000Z-r8.db\n")
}
