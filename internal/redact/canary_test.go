package redact

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestNoCanarySurvives(t *testing.T) {
	var none Set
	for seed := range uint64(300) {
		source := Canaries{IntN: rand.New(rand.NewPCG(seed, 0)).IntN}
		check := func(input any, outputs ...any) {
			t.Helper()
			if shown := fmt.Sprint(outputs...); HasCanary(shown) {
				t.Errorf("seed %d:\n%v\nis shown as\n%s", seed, input, shown)
			}
		}
		line, old, changed := source.Line(), source.File(), source.File()
		check(line, none.Text(line), none.File(line))
		shownOld, shownChanged := none.FileChange(old, changed)
		check(old+changed, shownOld, shownChanged)
		if !IsSecret(line) || !IsSecret(source.Value(), "args", source.Name()) || shownOld == shownChanged {
			t.Errorf("seed %d: %q is not secret, or the change from %q to %q is invisible", seed, line, old, changed)
		}
		live := source.Objects("app")
		for i, planned := range source.Objects("app") {
			shownLive, shownPlanned := none.ObjectChange(live[i], planned)
			check([]any{live[i], planned}, shownLive, shownPlanned)
		}
		if t.Failed() {
			return
		}
	}
}
