package fleet

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/sshtest"
)

// The etcd member on a host that was removed from the inventory is still queried, because it still
// counts toward the quorum.
func TestLeavingMembersAreQueried(t *testing.T) {
	f := oneHost(t, Options{}, sshtest.Options{})
	f.Inventory.Hosts[0].Roles = []string{inventory.RoleEtcd}
	f.Inventory.Etcd.DataDir = "/var/lib/etcd"
	observed := plan.Observed{Leaving: map[string]plan.Observation{"down": {Err: errors.New("no route to host")}}}
	for _, name := range []string{"wudang", "worker"} {
		facts := fact.NewSet(fact.Host{State: fact.State{Resources: map[string]*fact.Record{}}})
		if name == "wudang" {
			facts.Host.State.Resources[plan.EtcdUnit] = &fact.Record{}
			facts.Put(fact.Key{Kind: fact.KindUnit, Name: "etcd.service"}, fact.Unit{ActiveState: "active"})
		}
		observed.Leaving[name] = plan.Observation{Facts: facts}
	}
	f.addLeaving([]plan.Departure{{Name: "wudang", HostRecord: fact.HostRecord{Address: "10.88.0.12", Port: 22}}})
	if diff := cmp.Diff([]string{"wudang"}, f.members(observed)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if url := f.EtcdMember("wudang").ClientURL; url != "https://10.88.0.12:2379" {
		t.Errorf("asked at %s", url)
	}
}

func TestSlowHostsAreListed(t *testing.T) {
	w := slowHostTracker{}
	began := time.Now()
	for i := range 8 {
		w.begin(fmt.Sprintf("host-%d", i), "connecting")
	}
	if got := w.slow(began.Add(20*time.Second), 10*time.Second); !strings.HasPrefix(got, "host-0: connecting for 20s; ") || !strings.HasSuffix(got, "; and 3 more") {
		t.Errorf("said %q", got)
	}
	if got := w.slow(began.Add(9*time.Second), 10*time.Second); got != "" {
		t.Errorf("said %q", got)
	}
}

// OnPanic receives panics that can't be returned as errors.
func TestPanicsAreReported(t *testing.T) {
	t.Run("while it is said who is slow", func(t *testing.T) {
		told := make(chan *panics.Error, 1)
		f := oneHost(t, Options{OnPanic: func(e *panics.Error) { told <- e }, Deadlines: Deadlines{Notice: 1}, Log: func(string) { panic("the log") }}, sshtest.Options{})
		defer f.waiting.begin("shaolin", "observing")()
		defer f.logSlowHosts()()
		if e := <-told; e.Value != "the log" {
			t.Errorf("told of %v", e)
		}
	})
	t.Run("while a lock is lost", func(t *testing.T) {
		told, stolen := make(chan *panics.Error, 1), make(chan struct{})
		f := oneHost(t, Options{OnPanic: func(e *panics.Error) { told <- e }}, sshtest.Options{Handler: func(_ string, stdin io.Reader, stdout, _ io.Writer) int {
			mark, _ := bufio.NewReader(stdin).ReadString(' ')
			select {
			case <-stolen:
				fmt.Fprintf(stdout, "%s1\nlost\nsomebody\n", mark)
			default:
				fmt.Fprintf(stdout, "%s1\nheld\n", mark)
				<-stolen
			}
			return 0
		}})
		if _, err := f.Lock(t.Context(), []string{"shaolin"}, "apply"); err != nil {
			t.Fatal(err)
		}
		f.locks.Load().end(func(error) { panic("a lost lock") })
		close(stolen)
		if e := <-told; e.Value != "a lost lock" || len(e.Stack) == 0 {
			t.Errorf("told of %v", e)
		}
	})
}

// oneHost returns a fleet with one host, shaolin. Use it only for read-only tests, because its
// scripts run directly on the test machine. Locks, scripts and files are tested in package
// provision, whose test hosts are isolated.
func oneHost(t *testing.T, options Options, server sshtest.Options) *Fleet {
	t.Helper()
	store, err := pki.Open(filepath.Join(t.TempDir(), "pki"), pki.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := sshtest.New(t, server)
	f := New(&inventory.Inventory{Hosts: []inventory.Host{{
		Name: "shaolin", Address: netip.MustParseAddr(s.Host),
		SSH: inventory.SSH{User: "root", Port: s.Port, KeyFiles: []string{s.ClientKey}, KnownHosts: s.KnownHosts, Timeout: 10 * time.Second},
	}}}, store, options)
	t.Cleanup(func() { f.Close() })
	return f
}
