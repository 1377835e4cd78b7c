package rolling

import (
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// A rolling update saves copies of the files that it replaces. Copies of secrets are marked, so
// that the apply deletes them as soon as no rollback needs them.
func TestRollingUpdateDeletesCopiesOfSecrets(t *testing.T) {
	for part, want := range map[resource.Part]bool{
		resource.PartPrivateKey: true, resource.PartVRRPPassword: true,
		resource.PartCertificate: false, resource.PartBundle: false, resource.PartPublicKey: false,
	} {
		var turn Turn
		file := resource.AuthorityFile{Part: part, Path: "/etc/x"}
		turn.saveOriginals(model.Item{Step: &model.Step{Host: "shaolin", Resource: file}, Change: &resource.Change{}}, fact.NewSet(fact.Host{}))
		if len(turn.Kept) != 1 || turn.Kept[0].Secret != want {
			t.Errorf("%s: %+v", part, turn.Kept)
		}
	}
}

// A rollback restores the file that was replaced, even if the distribution uses another path.
func TestRollbackUsesDistributionPaths(t *testing.T) {
	facts := fact.NewSet(fact.Host{OS: "rocky", OSVersion: "9.6", OSLike: []string{"rhel"}})
	facts.Put(fact.Key{Kind: fact.KindFile, Name: "/etc/there"}, fact.File{Exists: true, Type: "file", SHA256: "1"})
	file := resource.File{Path: "/etc/here", Elsewhere: map[string]resource.File{"RHEL": {Path: "/etc/there"}}}
	for _, r := range []resource.Resource{file, resource.Orphan{Was: file.ID(), Record: fact.Record{Files: map[string]string{"/etc/there": "1"}}}} {
		var turn Turn
		turn.saveOriginals(model.Item{Step: &model.Step{Host: "shaolin", Resource: r}, Change: &resource.Change{}}, facts)
		if len(turn.Kept) != 1 || turn.Kept[0].Path != "/etc/there" || turn.Kept[0].Found != "1" {
			t.Errorf("%T: %+v", r, turn.Kept)
		}
	}
}
