package batch

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/panics"
)

// A batch waits for its slowest step, but not for a step that has called Leave.
func TestTogether(t *testing.T) {
	const steps = 4
	all := New(steps)
	var calls []string
	numbers := func(_ context.Context, jobs []int) error { calls = append(calls, fmt.Sprint(jobs)); return nil }
	words := func(_ context.Context, jobs []string) error {
		calls = append(calls, fmt.Sprint(jobs))
		panic("no words")
	}
	panics.Each(steps, func(i int) {
		s := all[i]
		defer s.Leave()
		ctx := With(t.Context(), s)
		switch i {
		case 1:
			return
		case 2:
			if err := Together(ctx, "two", words); err == nil {
				t.Error("a panic is no error")
			}
		}
		if err := Together(ctx, i, numbers); err != nil {
			t.Error(err)
		}
	})
	if got, want := strings.Join(calls, " "), "[0 3] [two] [2]"; got != want {
		t.Errorf("calls: %s, want %s", got, want)
	}
}
