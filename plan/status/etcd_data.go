package status

import (
	"encoding/json"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
)

// etcdData reports lost etcd data. For each etcd member that is down, it also adds the cause of the
// crash to the member's error text. It must run before the other etcd checks, so that a cause is
// listed above its symptoms.
func (j *judge) etcdData() {
	for _, p := range j.EtcdDataProblems() {
		j.find(Critical, p.Code, p.Host, p.Summary, p.Hint)
	}
	found, err := j.Observed.Cluster.EtcdMembers()
	quorum := err == nil && found.Quorum
	if quorum && j.EtcdHistoryUnchecked() && j.Observed.SlowLeader() == "" { // j.health reports the skipped queries
		j.find(Warning, "etcd-history-unknown", "", "could not check whether etcd's database is as recent as its snapshots: a read request to etcd failed", "run `kinstall status` again")
	}
	for _, h := range j.inventory.With(inventory.RoleEtcd) {
		member := process{h.Name, etcdUnit}
		t, down := j.programs[member]
		if !down {
			continue
		}
		facts := j.Observed.Facts(h.Name)
		unit, _ := facts.Unit(etcdUnit)
		if plan.LacksData(j.inventory, facts) {
			t = trouble{text: etcdUnit + " does not start without its data"}
			if quorum {
				t.hint = "move the data back or mount its disk; if the data is lost, `kinstall apply " + j.file + "` replaces the member"
			}
		} else {
			t.text = because(t.text, crashMessage(fact.CrashLine(unit.Log)))
		}
		j.programs[member] = t
		if !quorum && j.EtcdCrashHint(h.Name, unit.Log) != "" {
			delete(j.programs, member)
			j.find(Critical, "etcd-does-not-start", h.Name, t.text, t.hint)
		}
	}
}

// crashMessage shortens a JSON line from etcd's log to its level, message and error. The line may
// be truncated. A line in another format is returned unchanged.
func crashMessage(line string) string {
	decoder := json.NewDecoder(strings.NewReader(line))
	if _, err := decoder.Token(); err != nil {
		return line
	}
	var parts []string
	for {
		key, err := decoder.Token()
		var value any
		if err != nil || decoder.Decode(&value) != nil {
			break
		}
		if text, ok := value.(string); ok && (key == "level" || key == "msg" || key == "error") {
			parts = append(parts, text)
		}
	}
	if len(parts) < 2 {
		return line
	}
	return strings.Join(parts, ": ")
}
