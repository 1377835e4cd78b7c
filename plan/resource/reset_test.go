package resource_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// The plan lists the packages to uninstall, with either package manager.
func TestResetListsPackages(t *testing.T) {
	for _, os := range []fact.Host{{OS: "debian", OSVersion: "12"}, {OS: "rocky", OSVersion: "9.6", OSLike: []string{"rhel"}}} {
		facts := fact.NewSet(os)
		facts.Put(file(fact.OriginalsPath), found("package\tsocat\tnone\npackage\tkmod\tinstalled\n", 0o600))
		change, err := resource.Reset{Packages: true}.Diff(facts)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]resource.Field{{Name: "uninstalls", After: "socat"}}, change.Fields); diff != "" || len(change.Reasons) != 1 {
			t.Errorf("%s: %+v; fields (-want +got):\n%s", os.OS, change.Reasons, diff)
		}
	}
}
