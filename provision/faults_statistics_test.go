package provision

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

var update = flag.Bool("update", false, "write the fault injection statistics to docs/concepts/reliability.md")

// allFaults reports whether every fault is injected at every possible position, and not only at a
// random sample.
func allFaults() bool { return os.Getenv("KINSTALL_FAULTS") == "all" }

// drawFaults returns the faults to test with a scenario, and the number of boundaries (positions
// between two script commands) at which to inject each fault. The environment variable
// KINSTALL_FAULTS selects them:
//   - unset: three faults, each at one boundary
//   - a number N: every fault, each at N boundaries
//   - "all": every fault at every boundary
func drawFaults(random *rand.Rand, boundaries int) (kinds []injectedFault, points int) {
	kinds = slices.Clone(injectedFaults)
	if allFaults() {
		return kinds, boundaries
	}
	if points, err := strconv.Atoi(os.Getenv("KINSTALL_FAULTS")); err == nil {
		return kinds, min(points, boundaries)
	}
	random.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	return kinds[:3], 1
}

// faultStatistics counts the injected faults and the recoveries, for the table in
// docs/concepts/reliability.md.
type faultStatistics struct {
	mu         sync.Mutex
	boundaries map[string]int    // by scenario
	tested     map[[2]string]int // by scenario and fault
	recovered  map[[2]string]int
	overlaps   int // overlapping scripts of two applies
	unexpected int // number of files with content that an apply without faults never produces
}

func newFaultStatistics() *faultStatistics {
	return &faultStatistics{boundaries: map[string]int{}, tested: map[[2]string]int{}, recovered: map[[2]string]int{}}
}

// addScenario records the number of positions at which a fault can be injected in a scenario.
func (f *faultStatistics) addScenario(s scenario, boundaries int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.boundaries[s.name] = boundaries
}

// The method begun counts a combination of scenario and fault before it runs, so that it is counted
// even if the test aborts.
func (f *faultStatistics) begun(s scenario, m injectedFault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tested[[2]string{s.name, m.name}]++
}

// The method add records the result of one combination of scenario and fault.
func (f *faultStatistics) add(s scenario, m injectedFault, w *faultWorld) {
	f.mu.Lock()
	defer f.mu.Unlock()
	cell := [2]string{s.name, m.name}
	if w.trouble == 0 {
		f.recovered[cell]++
	}
	f.overlaps += w.points.overlaps
	f.unexpected += w.unexpected
}

// String returns a table with a row for each scenario and a column for each fault.
func (f *faultStatistics) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var b strings.Builder
	b.WriteString("| scenario | boundaries |")
	for _, m := range injectedFaults {
		b.WriteString(" " + m.name + " |")
	}
	b.WriteString("\n|---|---|" + strings.Repeat("---|", len(injectedFaults)) + "\n")
	tested, recovered, all := 0, 0, 0
	for _, s := range scenarios {
		fmt.Fprintf(&b, "| %s | %d |", s.name, f.boundaries[s.name])
		all += len(injectedFaults) * f.boundaries[s.name]
		for _, m := range injectedFaults {
			cell := [2]string{s.name, m.name}
			tested, recovered = tested+f.tested[cell], recovered+f.recovered[cell]
			if f.recovered[cell] == f.tested[cell] {
				fmt.Fprintf(&b, " %d |", f.tested[cell])
			} else {
				fmt.Fprintf(&b, " %d of %d |", f.recovered[cell], f.tested[cell])
			}
		}
		b.WriteString("\n")
	}
	fmt.Fprintf(&b, "\nOf %d combinations, %d were tested, and %d of these recovered. Scripts that overlapped with a script of another apply: %d. Files that were neither old nor new, or not in the plan: %d.\n",
		all, tested, recovered, f.overlaps, f.unexpected)
	return b.String()
}

var publishing sync.Mutex

// publish logs a test's statistics. With -update, it also writes them to
// docs/concepts/reliability.md, between the two markers for that test.
func publish(t *testing.T, text string) {
	t.Helper()
	t.Log("\n" + text)
	if !*update {
		return
	}
	publishing.Lock()
	defer publishing.Unlock()
	const page, end = "../docs/concepts/reliability.md", "<!-- end of " // start of the closing marker
	begin := "<!-- counted by " + t.Name() + " -->\n"
	old, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(old), begin)
	_, after, there := strings.Cut(rest, end+t.Name()+" -->\n")
	if !ok || !there {
		t.Fatalf("%s has no markers for the statistics of %s", page, t.Name())
	}
	if err := os.WriteFile(page, []byte(before+begin+text+end+t.Name()+" -->\n"+after), 0o644); err != nil {
		t.Fatal(err)
	}
}
