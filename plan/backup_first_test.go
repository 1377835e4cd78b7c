package plan

import (
	"maps"
	"slices"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestBackupBeforeRiskyChanges(t *testing.T) {
	first := upgradable(35, 2)
	w := living(t, loadDraft(t, first))
	upgrade := func(d *draft) { d.minor = 36 }
	for name, tt := range map[string]struct {
		draft     func(*draft)
		inventory func(*inventory.Inventory)
		observed  func(*etcdCase)
		limit     []string
		want      string // the expected snapshot, as "HOST LABEL"; "" for no snapshot
		risk      string
	}{
		"no change":            {},
		"a flag":               {draft: func(d *draft) { d.args = map[string]string{"etcd": "2"} }},
		"a new worker":         {draft: func(d *draft) { d.workers++ }},
		"a new containerd":     {draft: func(d *draft) { d.containerd = "2.4.1" }},
		"Kubernetes":           {draft: upgrade, want: "master-0 kubernetes-1.36.2"},
		"etcd":                 {draft: func(d *draft) { d.etcd++ }, want: "master-0 etcd-3.6.9"},
		"members leave":        {draft: func(d *draft) { d.members = []string{"master-2"} }, want: "master-2 members"},
		"all members move":     {draft: func(d *draft) { d.members = []string{"worker-0"} }, want: "master-2 members"},
		"a member is replaced": {observed: func(c *etcdCase) { c.wipe("master-0") }, want: "master-1 members"},
		"backups are off":      {draft: upgrade, inventory: func(inv *inventory.Inventory) { inv.Backup.Enabled = false }, risk: "before the upgrade: backups are turned off"},
		"no quorum":            {draft: func(d *draft) { d.etcd++ }, observed: func(c *etcdCase) { c.crash("", "master-0", "master-1") }, risk: "etcd has no quorum"},
		"only a worker":        {draft: func(d *draft) { d.kubernetes++ }, limit: []string{"worker-0"}},
		"an interrupted rotation": {want: "master-0 rotation-etcd", observed: func(c *etcdCase) {
			facts := c.Facts("master-2")
			file, _ := facts.File(layout.EtcdCAFile)
			file.SHA256 = "old"
			facts.Put(fact.Key{Kind: fact.KindFile, Name: layout.EtcdCAFile}, file)
			id := string(resource.AuthorityFile{Path: layout.EtcdCAFile}.ID())
			record, _ := facts.Host.State.Record(id)
			record.Files = maps.Clone(record.Files)
			record.Files[layout.EtcdCAFile] = "old"
			facts.Host.State.Resources[id] = &record
		}},
	} {
		t.Run(name, func(t *testing.T) {
			next := first
			if tt.draft != nil {
				tt.draft(&next)
			}
			inv := loadDraft(t, next)
			if tt.inventory != nil {
				tt.inventory(inv)
			}
			p := compileWith(t, inv, modelCA()).Limit(tt.limit)
			c := newEtcdCase(w, p)
			if tt.observed != nil {
				tt.observed(c)
			}
			d := c.diff(p)
			if tt.risk != "" {
				containsInOrder(t, problemsText(d.Risks), "no snapshot of etcd", tt.risk)
			}
			backup, taken := d.Items[0].Step.Resource.(resource.EtcdBackup)
			if got := d.Items[0].Step.Host + " " + backup.Label; taken != (tt.want != "") || taken && got != tt.want {
				t.Fatalf("snapshot: %t, %q, want %q; problems: %v", taken, got, tt.want, d.Problems)
			}
			for _, item := range d.Items {
				if taken && item.Change.Changes() && (item.Step.Rollout != nil || changesList(item.Step.Resource)) && !slices.Contains(item.Step.After, d.Items[0].Step.ID()) {
					t.Errorf("%s does not wait for the snapshot", item.Step.ID())
				}
			}
			keepsPhases(t, d, d.Graph())
		})
	}
}

func TestBackupBeforeEncryptionKeyChange(t *testing.T) {
	a := casWithKeys{newTestCA(t), map[string]resource.EncryptionKeyFile{"old": {Fingerprint: "of old", Length: 32}, "new": {Fingerprint: "of new", Length: 32}}}
	old, next := encrypting(t, a, "old"), encrypting(t, a, "new")
	prefix := old.inputs.Keyring["secrets"][0].Prefix()
	d := next.Diff(encryptedBy(t, a, old, next, fact.Stored{Count: 1, First: prefix, Last: prefix}))
	if backup, _ := d.Items[0].Step.Resource.(resource.EtcdBackup); backup.Label != "encryption" {
		t.Fatalf("the first step is %s, with the label %q", d.Items[0].Step.ID(), backup.Label)
	}
	for _, item := range d.Items {
		if _, stage := item.Step.Resource.(resource.EncryptionStage); stage && !slices.Contains(item.Step.After, d.Items[0].Step.ID()) {
			t.Errorf("%s does not wait for the snapshot", item.Step.ID())
		}
	}
}
