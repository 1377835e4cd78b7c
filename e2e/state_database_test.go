package e2e

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// TestStateDatabaseFull fills etcd's database. The plan must report it, and an apply with a larger
// quota must fix it.
func TestStateDatabaseFull(t *testing.T) {
	partOf(t, "states")
	w := newWorld(t, "e2e-full", kubernetes("single")...)
	const small, large = `"quota-backend-bytes" = "16777216"`, `"quota-backend-bytes" = "67108864"`
	w.edit(t, routesBlock, "etcd {\n  args = { "+small+" }\n}\n\n"+routesBlock)
	w.apply(t)

	w.put(t, "ballast", bytes.Repeat([]byte("0123456789abcde\n"), 60_000), 0o600)
	for i := 0; ; i++ {
		r := w.kubectl(t, "create", "configmap", fmt.Sprint("ballast-", i), "--from-file="+filepath.Join(w.dir, "ballast"))
		if strings.Contains(r.stderr, "database space exceeded") {
			t.Logf("full after %d objects", i)
			break
		}
		if i == 100 {
			t.Fatalf("100 objects of 1 MB fit into 16 MiB: %s", r)
		}
	}
	if plan := w.run(t, "plan", w.inventory); !strings.Contains(plan.stdout, "NOSPACE") {
		t.Errorf("the plan does not report NOSPACE: %s", plan)
	}
	w.edit(t, small, large)
	w.apply(t)
	w.mustKubectl(t, "create", "configmap", "room")
	w.unchanged(t)
}
