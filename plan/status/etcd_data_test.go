package status_test

import (
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/status"
)

func TestEtcdData(t *testing.T) {
	const snapshot = "etcd-20261221T032653Z-r51234.db"
	crash := func(w *world, host, log string) {
		w.unit(host, "etcd.service", fact.Unit{LoadState: "loaded", ActiveState: "activating", SubState: "auto-restart", UnitFileState: "enabled", Log: log})
	}
	for name, tt := range map[string]struct {
		change     func(*world)
		severity   status.Severity
		text, hint string // the first finding's text and hint
	}{
		"an older database": {func(w *world) {
			w.put("master-1", fact.KindCondition, "etcd-history", []string{"snapshot " + snapshot})
			w.members.Revision = 300
		}, status.Critical, "it is at revision 300, the snapshot at 51234", "kinstall restore production.hcl " + snapshot},
		"unreadable counters": {func(w *world) {
			w.put("master-1", fact.KindCondition, "etcd-history", []string{"snapshot " + snapshot, "counter 0 1 1"})
			w.members.Revision = 60000
		}, status.Warning, "could not check whether", "again"},
		"one member crashes": {func(w *world) {
			crash(w, "master-2", `{"level":"fatal","ts":"now","msg":"discovery failed","error":"walpb: crc mismatch","stacktrace":"go.etcd.io…`)
			w.members.Members[1].Healthy = false
		}, status.Error, "crashes: fatal: discovery failed: walpb: crc mismatch", "replace this member"},
		"a member has just started": {func(w *world) {
			w.unit("master-2", "etcd.service", fact.Unit{LoadState: "loaded", ActiveState: "activating", SubState: "start", UnitFileState: "enabled", MainPID: 7, Age: time.Second})
			w.members.Members[1].Healthy = false
		}, status.Error, "member is down", "run status again"},
		"a member runs, but is not healthy": {func(w *world) {
			w.unit("master-2", "etcd.service", fact.Unit{LoadState: "loaded", ActiveState: "active", SubState: "running", UnitFileState: "enabled", MainPID: 7, Age: time.Hour})
			w.members.Members[1].Healthy = false
		}, status.Error, "member is down", "the cause is unknown"},
		"a member hangs before its start": {func(w *world) {
			w.unit("master-2", "etcd.service", fact.Unit{LoadState: "loaded", ActiveState: "activating", SubState: "start-pre", UnitFileState: "enabled"})
			w.members.Members[1].Healthy = false
		}, status.Error, "member is down", "no process"},
		"all members crash": {func(w *world) {
			for _, m := range w.members.Members {
				crash(w, m.Name, "starting\npanic: freepages: failed to get all reachable pages")
			}
			w.put("master-1", fact.KindCondition, "etcd-history", []string{"snapshot " + snapshot})
			w.members = fact.EtcdMembers{}
		}, status.Critical, "crashes: panic: freepages", "kinstall restore production.hcl " + snapshot},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			tt.change(w)
			findings := status.New(w.delta(), w.failed).Findings
			if len(findings) == 0 || findings[0].Severity != tt.severity || !strings.Contains(findings[0].Text, tt.text) || !strings.Contains(findings[0].Hint, tt.hint) {
				t.Errorf("findings: %+v", findings)
			}
		})
	}
}

func TestRevertedMemberIsNoUnknownCause(t *testing.T) {
	w := newWorld(t)
	w.members.Members[1].Healthy = false
	d := w.delta()
	d.Health = append(d.Health, plan.HealthFinding{Code: "host-reverted", Host: "master-2"})
	if f := status.New(d, w.failed).Findings[0]; f.Code != "etcd-member-down" || !strings.Contains(f.Hint, "went back in time") {
		t.Errorf("got %+v", f)
	}
}

func TestRevertedMajorityWithoutQuorum(t *testing.T) {
	w := newWorld(t)
	w.members.Quorum = false
	plantest.WentBack(w.observed, w.members.Members[0].Name, w.members.Members[1].Name)
	hints := map[string]string{}
	for _, f := range status.New(w.delta(), w.failed).Findings {
		hints[f.Code] = f.Hint
	}
	if hints["etcd-majority-reverted"] == "" || !strings.Contains(hints["etcd-no-quorum"], "etcd-majority-reverted") {
		t.Errorf("the hints must agree: %q", hints)
	}
}
