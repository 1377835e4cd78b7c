package components

import (
	"os"
	"strings"
	"testing"
)

// With other versions, the lab would still work, but its first build would take minutes longer.
func TestSharedModulesMatchGoMod(t *testing.T) {
	goMod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	words := strings.Join(strings.Fields(string(goMod)), " ")
	for _, m := range sharedModules {
		if !strings.Contains(words, " "+m.Path+" "+m.Version+" ") {
			t.Errorf("go.mod does not require %s %s; update sharedModules", m.Path, m.Version)
		}
	}
}
