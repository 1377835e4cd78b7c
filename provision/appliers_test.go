package provision

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Every resource kind must be listed in the appliers table. It must be listed in the removers table
// if, and only if, its descriptor has Removable set.
func TestEveryKindHasAnApplier(t *testing.T) {
	appliers, removers := tables()
	known := map[resource.Kind]bool{}
	for kind, d := range resource.Kinds() {
		known[kind] = true
		if appliers[kind] == nil {
			t.Errorf("nothing applies a %s", kind)
		}
		if removes := removers[kind] != nil; removes != d.Removable {
			t.Errorf("%s: a remover is there: %v, the descriptor says %v", kind, removes, d.Removable)
		}
	}
	for kind := range appliers {
		if !known[kind] {
			t.Errorf("%q has an applier and no descriptor", kind)
		}
	}
	for kind := range removers {
		if !known[kind] {
			t.Errorf("%q has a remover and no descriptor", kind)
		}
	}
}

// The function that applies a resource type must be in a file that is named after the type's file.
// For a type in plan/resource/NAME.go, that is apply_NAME.go or internal/hostapply/NAME.go.
func TestApplierFilesMatchResourceFiles(t *testing.T) {
	applier := regexp.MustCompile(`(?m)^func (?:apply|[A-Z])\w+\(.* resource\.(\w+)\) \(fact\.Record`)
	files, _ := filepath.Glob("*.go")
	onHost, _ := filepath.Glob("internal/hostapply/*.go")
	files = append(files, onHost...)
	found := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		kinds := filepath.Join("../plan/resource", strings.TrimPrefix(filepath.Base(file), "apply_"))
		for _, match := range applier.FindAllStringSubmatch(string(source), -1) {
			found++
			if declared, _ := os.ReadFile(kinds); !strings.Contains(string(declared), "\ntype "+match[1]+" ") {
				t.Errorf("%s applies a %s, which %s does not declare", file, match[1], kinds)
			}
		}
	}
	if found == 0 {
		t.Error("no applier was found")
	}
}

// impostor is a resource whose ID claims that it is a file, although its Go type is not
// resource.File.
type impostor struct{}

func (impostor) ID() resource.ID                              { return resource.NewID(resource.KindFile, "/x") }
func (impostor) Queries() []fact.Query                        { return nil }
func (impostor) Diff(fact.Set) (c resource.Change, err error) { return }

// A resource of the wrong type is an error, not a panic, so that the apply continues on other
// hosts.
func TestApplierRefusesAnotherType(t *testing.T) {
	appliers, removers := tables()
	for name, do := range map[string]applier{"apply": appliers[resource.KindFile], "remove": removers[resource.KindFile]} {
		item := plan.Item{Step: &plan.Step{Host: "shaolin", Resource: impostor{}}, Change: &resource.Change{Action: resource.Create}}
		_, err := do(t.Context(), &step.Task{Label: label(item), Step: item.Step, Change: item.Change})
		if want := "create file:/x: unexpected resource type provision.impostor"; err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %s", name, err, want)
		}
	}
}

func tables() (appliers, removers map[resource.Kind]applier) {
	var e Executor
	e.connect(nil)
	return e.parts.appliers, e.parts.removers
}
