package status_test

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/status"
)

// TestBackups checks the status line and the findings for backups.
func TestBackups(t *testing.T) {
	none := func(w *world) { w.backup("master-1", time.Time{}) }
	for _, tt := range []struct {
		name   string
		change func(*world)
		line   string
		want   []string // findings, with their hints
	}{
		{"the newest of all members", func(w *world) { w.backup("master-3", now.Add(-2*time.Hour)) },
			"2026-12-21 07:26 UTC on master-3, 46 MiB", nil},
		{"two days old", func(w *world) { w.backup("master-1", now.Add(-2*day-time.Minute)) }, "2026-12-19 09:25 UTC on master-1, 46 MiB", []string{
			"the newest backup of etcd is 2 days old → to take a backup now, run `systemctl start kinstall-backup` on master-1, the etcd leader"}},
		{"taken seldom", func(w *world) {
			w.plan.Inventory.Backup.Every = 4 * day
			w.backup("master-1", now.Add(-12*day+time.Minute))
		}, "2026-12-09 09:27 UTC on master-1, 46 MiB", nil},
		{"too old for that, too", func(w *world) {
			w.plan.Inventory.Backup.Every = 4 * day
			w.backup("master-1", now.Add(-12*day-time.Minute))
			w.members.Leader = 0
		}, "2026-12-09 09:25 UTC on master-1, 46 MiB", []string{"the newest backup of etcd is 12 days old → "}},
		{"none", none, "none found", []string{
			"there is no backup of etcd → to take a backup now, run `systemctl start kinstall-backup` on master-1, the etcd leader"}},
		{"none of a young cluster", func(w *world) {
			none(w)
			for _, host := range []string{"master-1", "master-2", "master-3"} {
				w.began(host, now.Add(-2*day+time.Minute))
			}
		}, "none found", nil},
		{"a host that can't be reached may have newer ones", func(w *world) {
			w.backup("master-1", now.Add(-5*day))
			w.host("master-2", unreachable)
			w.members.Members[1].Healthy = false
		}, "2026-12-16 09:26 UTC on master-1, 46 MiB", []string{"can't be reached: master-1: connect to 192.168.10.11:22: no route to host → "}},
		{"one failed", func(w *world) {
			w.unit("master-1", "kinstall-backup.service", fact.Unit{LoadState: "loaded", ActiveState: "failed", UnitFileState: "static", Result: "exit-code", ExecMainCode: 1, ExecMainStatus: 1})
		}, "2026-12-21 03:26 UTC on master-1, 46 MiB", []string{
			"master-1: its etcd backup failed: exit code 1 → `journalctl -u kinstall-backup` shows why; `systemctl start kinstall-backup` tries again"}},
		{"switched off", func(w *world) {
			none(w)
			w.plan.Inventory.Backup.Enabled = false
		}, "off", nil},
		{"while etcd is silent", func(w *world) { w.members = fact.EtcdMembers{} }, "2026-12-21 03:26 UTC on master-1, 46 MiB", []string{"etcd does not respond → "}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newWorld(t)
			tt.change(w)
			doc := status.New(w.delta(), w.failed)
			var got []string
			for _, f := range doc.Findings {
				host := ""
				if len(f.Hosts) > 0 && !strings.HasPrefix(f.Text, "can't") {
					host = strings.Join(f.Hosts, ", ") + ": "
				}
				got = append(got, host+f.Text+" → "+f.Hint)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("findings (-want +got):\n%s", diff)
			}
			var page bytes.Buffer
			if err := render.Status(&page, doc, render.Options{Width: 80}); err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(page.String(), "\nbackups        "+tt.line+"\n") {
				t.Errorf("no line %q in\n%s", tt.line, page.String())
			}
		})
	}
}

// A malformed entry does not count as a backup.
func TestMalformedEntryIsNoBackup(t *testing.T) {
	w := newWorld(t)
	for _, line := range []string{"etcd-20261341T256161Z-r1.db 5", "etcd-20261221T032653Z-r1.db", "etcd-20261221T032653Z-r1.db -5", "\x1b[2J"} {
		w.put("master-1", fact.KindCondition, "backups", []string{line})
		if got, ok := plan.NewestBackup(w.observed.Facts("master-1")); ok {
			t.Errorf("%q is a backup: %+v", line, got)
		}
	}
}
