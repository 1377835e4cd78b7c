package e2e

import (
	"strings"
	"testing"
	"time"
)

// TestOperationsDefragment fills three etcd members with data that is then deleted.
func TestOperationsDefragment(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-defragment", kubernetes("hosts")...)
	s := &hostsStory{world: w, blocks: map[string]string{}}
	s.remove(t, "hengshan")
	s.remove(t, "huashan")
	w.edit(t, "etcd {\n", "etcd {\n  args = { \"quota-backend-bytes\" = \"33554432\" }\n")
	w.apply(t)
	// fragment writes up to this many megabytes, and frees them.
	fragment := func(t *testing.T, megabytes string) {
		t.Helper()
		w.ssh(t, "shaolin", `ctl() { `+etcdTestCtl+` "$@"; }
			for i in $(seq `+megabytes+`); do head -c 1000000 /dev/zero | tr '\0' x | ctl put ballast/$i >/dev/null 2>&1 || break; done
			ctl del --prefix ballast/ && ctl compact --physical "$(ctl endpoint status -w fields | sed -n 's/^"Revision" : //p')"`)
		eventually(t, time.Minute, "the plan has a defragmentation", func() string {
			if r := w.run(t, "plan", w.inventory); !strings.Contains(r.stdout, "etcd/defragment") {
				return r.String()
			}
			return ""
		})
	}
	timers := func(t *testing.T, hosts ...string) (defragmented []string) {
		t.Helper()
		for _, host := range hosts {
			log := w.ssh(t, host, "systemctl start kinstall-defragment; journalctl --sync; journalctl -o cat -t defragment.sh")
			for line := range strings.Lines(log) {
				if strings.HasPrefix(line, "Finished defragmenting") {
					defragmented = append(defragmented, line)
				}
			}
		}
		return defragmented
	}
	tell(t, []chapter{
		{"an apply clears the alarm", func(t *testing.T) {
			fragment(t, "60")
			if r := w.kubectl(t, "create", "configmap", "refused"); !strings.Contains(r.stderr, "database space exceeded") {
				t.Fatalf("the database is not full: %s", r)
			}
			w.apply(t)
			w.mustKubectl(t, "create", "configmap", "accepted")
			w.settles(t, 2*time.Minute, "after the defragmentation")
		}},
		{"the timer waits for all members, and takes the leader last", func(t *testing.T) {
			fragment(t, "15")
			w.ssh(t, "shaolin", etcdTestCtl+" defrag") // a member that reports no unused space is not skipped
			w.ssh(t, "wudang", "systemctl stop etcd")
			if got := timers(t, "shaolin", "emei"); len(got) > 0 {
				t.Errorf("without a member: %q", got)
			}
			w.ssh(t, "wudang", "systemctl start etcd")
			leader := w.ssh(t, "shaolin", etcdTestCtl+` endpoint status --cluster | grep ', true, false,' | cut -d , -f 1`)
			if got := timers(t, masters...); len(got) != 3 || leader == "" || !strings.Contains(got[2], leader) {
				t.Errorf("with the leader %s: %q", leader, got)
			}
			w.settles(t, time.Minute, "after the defragmentation")
		}},
	})
}
