package plan

import (
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// The records are those of a cluster with the add-on "shop", whose block is gone.
func TestHandoverKeepsObjectsAndImages(t *testing.T) {
	const object, image = "object:v1/ConfigMap/shop/conf", "image:example.com/shop:1"
	addon := func(stage string) *fact.Record {
		return &fact.Record{Digest: "addon", Addon: "shop", Content: stage, Images: []string{"example.com/shop:1"}}
	}
	for _, c := range []struct {
		name    string
		record  *fact.Record
		removed bool
		want    resource.Action
	}{
		{"no removed block", addon(""), false, resource.Delete},
		{"a removed block", addon(""), true, resource.NoOp},
		{"a removed block, and the records of an earlier kinstall", nil, true, resource.NoOp},
		{"a host that missed the handover", addon(resource.HandedOver), false, resource.NoOp},
	} {
		inv := load(t, "single")
		if c.removed {
			inv.RemovedAddons = []*inventory.RemovedAddon{{Name: "shop"}}
		}
		p, diags := Compile(inv, ProposeLock(inv, inventory.Lock{}, digests(inv)), nil, noAuthorities{}, nil)
		if p == nil {
			t.Fatal(diags)
		}
		records := map[string]*fact.Record{object: {Digest: "addon"}, image: {Digest: "0123"}}
		if c.record != nil {
			records["addon:shop"], records[object].Addon = c.record, "shop"
		}
		host := inv.Hosts[0].Name
		facts := fact.NewSet(fact.Host{State: fact.State{Resources: records}})
		items := p.Diff(Observed{Cluster: fact.NewSet(fact.Host{}), Hosts: map[string]Observation{host: {Facts: facts}}}).byStep()
		for _, id := range []StepID{NewStepID(Cluster, object), NewStepID(host, image)} {
			if item := items[id]; item == nil || item.Change.Action != c.want {
				t.Errorf("%s: %s is not planned as %s", c.name, id, c.want)
			}
		}
	}
}
