package model

import (
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

func TestSlowAPI(t *testing.T) {
	slowDisk := fact.Vitals{APILatency: time.Second, SlowSync: time.Second}
	for name, c := range map[string]struct {
		a, b fact.Vitals
		want bool
	}{
		"a distant workstation":          {fact.Vitals{APILatency: time.Second}, fact.Vitals{APILatency: time.Second}, false},
		"a disk that slows down all":     {slowDisk, fact.Vitals{APILatency: time.Second}, true},
		"a disk that slows down its own": {slowDisk, fact.Vitals{APILatency: time.Millisecond}, false},
	} {
		if got := (Observed{Vitals: map[string]fact.Vitals{"a": c.a, "b": c.b}}).SlowAPI(); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
