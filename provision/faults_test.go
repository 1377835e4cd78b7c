package provision

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// This is the fault injection suite. It interrupts an apply with a fault, such as a power loss,
// between two commands of a script. Such a position is called a boundary. A second apply must then
// produce the same result as an apply without a fault. The scripts run in real shells on real
// files, on two hosts with a simulated systemd and kubelet.
//
// faults_scenarios_test.go defines the changes to apply, and faults_injection_test.go defines the
// faults.

// TestFaults applies each scenario and injects random faults at random positions in the scripts of
// one host. drawFaults decides how many faults are tested.
func TestFaults(t *testing.T) {
	needLab(t)
	seed := uint64(time.Now().UnixNano())
	if given, err := strconv.ParseUint(os.Getenv("KINSTALL_FAULTS_SEED"), 10, 64); err == nil {
		seed = given
	}
	t.Logf("KINSTALL_FAULTS_SEED=%d", seed)
	counted := newFaultStatistics()
	t.Cleanup(func() { publish(t, counted.String()) })
	for i, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			w := newFaultWorld(t, s.from)
			if err := w.strike(t, s, 0, injectedFault{}); (err != nil) != s.rollsBack {
				t.Fatalf("without a fault: %v", err)
			}
			wanted, boundaries := w.trees(t), w.points.count()
			counted.addScenario(s, boundaries)
			kinds, n := drawFaults(random, boundaries)
			for _, kind := range kinds {
				t.Run(kind.name, func(t *testing.T) {
					points := random.Perm(boundaries)[:n]
					slices.Sort(points)
					begin := time.Now()
					for _, at := range points {
						counted.begun(s, kind)
						w.recover(t, s, kind, at+1, wanted)
						counted.add(s, kind, w)
					}
					t.Logf("%d of %d boundaries, %s each", len(points), boundaries, (time.Since(begin) / time.Duration(len(points))).Round(time.Millisecond))
				})
			}
		})
	}
}

// recover runs an apply with a fault at the given position. It then applies again without a fault,
// and checks that the hosts end up with the wanted files.
func (w *faultWorld) recover(t *testing.T, s scenario, kind injectedFault, at int, wanted map[string]map[string]string) {
	t.Helper()
	w.trouble, w.unexpected = 0, 0
	struck := w.strike(t, s, at, kind)
	at = min(at, w.points.count())
	if kind.undo != nil {
		kind.undo(t, w)
	}
	here := kind.name + " at boundary " + strconv.Itoa(at) + ", before " + strconv.Quote(w.points.where(at))
	for _, h := range w.hosts {
		h.free(t)
	}
	w.findLeftovers(t, here)
	w.connectFor(t, 0)
	_, err := w.applyVersion(t, s.to, s.upgrade)
	var back *RolledBackError
	if s.rollsBack != errors.As(err, &back) || !s.rollsBack && err != nil {
		w.errorf(t, "%s: the next apply: %v\nthe interrupted apply: %v", here, err, struck)
		return
	}
	if diff := cmp.Diff(wanted, w.trees(t)); diff != "" {
		w.errorf(t, "%s: the next apply and an apply without a fault leave different files (-want +got):\n%s", here, diff)
	}
	if versions[s.to].restored {
		w.keepsData(t, here)
	}
	if !s.rollsBack {
		w.describe(t, s.to)
		if versions[s.to].restored { // stop requesting the restore, or the next plan would restore the backup again
			w.goal = nil
		}
		if found := changes(w.survey(t)); len(found) > 0 {
			w.errorf(t, "%s: the third run changes %v", here, found)
		}
	}
	w.Close()
	for name, h := range w.hosts {
		if !h.endsAll() {
			w.errorf(t, "%s: something still runs on %s", here, name)
		}
	}
	w.tidy(t)
	if w.points.overlaps > 0 {
		w.errorf(t, "%s: %d scripts began while those of the other apply ran", here, w.points.overlaps)
	}
}
