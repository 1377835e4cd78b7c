package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
)

// The function timeline turns the output of `apply -json` into a table of start and end times,
// sorted by end time. Each service and each health check has its own row. The other steps are
// grouped into one row per resource kind. The health checks (rows that start with "gate:") only
// wait, so their rows show the start-up time of etcd and Kubernetes.
func timeline(t *testing.T, apply result) string {
	t.Helper()
	type span struct{ start, firstEnd, lastEnd float64 }
	spans := map[string]*span{}
	var total float64
	for line := range strings.Lines(apply.stdout) {
		var e struct {
			Type, Event   string
			ID            resource.ID
			Elapsed, Took float64
		}
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		if e.Type == "report" {
			total = e.Elapsed
		}
		if e.Event != "finished" {
			continue
		}
		row := string(e.ID.Kind())
		switch e.ID.Kind() {
		case resource.KindUnit, resource.KindStaticPod, resource.KindGate:
			row = string(e.ID)
		}
		if spans[row] == nil {
			spans[row] = &span{start: e.Elapsed, firstEnd: e.Elapsed}
		}
		spans[row].start, spans[row].lastEnd = min(spans[row].start, e.Elapsed-e.Took), e.Elapsed
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%.1f s outside the steps (reading the hosts and planning); the times below count from the first step\n", apply.elapsed.Seconds()-total)
	b.WriteString("first start  first end  last end\n")
	for _, row := range slices.SortedFunc(maps.Keys(spans), func(x, y string) int {
		return cmp.Or(cmp.Compare(spans[x].lastEnd, spans[y].lastEnd), cmp.Compare(x, y))
	}) {
		fmt.Fprintf(&b, "%11.1f %10.1f %9.1f  %s\n", spans[row].start, spans[row].firstEnd, spans[row].lastEnd, row)
	}
	fmt.Fprintf(&b, "%32.1f  the started services stay up, and the state files are written", total)
	return b.String()
}
