package docs

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestDependenciesMatchGoMod(t *testing.T) {
	modules := func(file, pattern string) (names []string) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			names = append(names, strings.Split(string(match[1]), ", ")...)
		}
		slices.Sort(names)
		return names
	}
	direct, listed := modules("../go.mod", `(?m)^\t(\S+) v\S+$`), modules("dependencies.md", `(?m)^\| (\S+\.[^|]+) \|`)
	if diff := cmp.Diff(direct, listed); diff != "" || len(direct) == 0 {
		t.Errorf("-go.mod +dependencies.md:\n%s", diff)
	}
}
