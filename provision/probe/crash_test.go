package probe

import (
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
)

// The probe reports the log line with the reason for a crash, even if a long stack trace has pushed
// that line out of the last lines of the log.
func TestCrashLineAboveAStackTrace(t *testing.T) {
	for name, shell := range shells(t) {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, shell)
			m.program(t, "journalctl", `while [ "$1" != -n ]; do shift; done
{ echo 'panic: page 2 is damaged'; seq 60 | sed 's|.*|go.etcd.io/bbolt/db.go:& +0x8d|'; } | tail -n "$2"`)
			m.systemctl(t, "LoadState=loaded\nActiveState=activating\nSubState=auto-restart", "LoadState=loaded\nActiveState=activating\nSubState=start")
			queries := []fact.Query{{Kind: fact.KindUnit, Name: "waiting.service"}, {Kind: fact.KindUnit, Name: "restarted.service"}}
			set, err := m.probe(t, queries)
			if err != nil {
				t.Fatal(err)
			}
			for _, q := range queries {
				if unit, _ := set.Unit(q.Name); unit.Log != "panic: page 2 is damaged" {
					t.Errorf("%s has the log %q", q.Name, unit.Log)
				}
			}
		})
	}
}

// If systemd has just restarted a unit, the new process may have logged many lines, and no error yet.
func TestCrashBeforeTheCurrentStart(t *testing.T) {
	for name, shell := range shells(t) {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t, shell)
			m.program(t, "journalctl", `while [ "$1" != -n ]; do shift; done
{ echo '{"level":"warn","error":"invalid value"}'; seq 30 | sed 's|.*|{"level":"info","msg":"variable &"}|'; } | tail -n "$2"`)
			m.systemctl(t, "LoadState=loaded\nActiveState=activating\nSubState=start\nNRestarts=2")
			set, err := m.probe(t, []fact.Query{{Kind: fact.KindUnit, Name: "etcd.service"}})
			if unit, _ := set.Unit("etcd.service"); err != nil || !strings.HasSuffix(unit.Log, `"invalid value"}`) {
				t.Errorf("the log is %q: %v", unit.Log, err)
			}
		})
	}
}
