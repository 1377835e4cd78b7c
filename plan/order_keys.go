package plan

import (
	"slices"

	"github.com/kinstall/kinstall/plan/keyring"
	"github.com/kinstall/kinstall/plan/resource"
)

// keyOrder brings the stages of a change of keys among the delta's items.
type keyOrder struct {
	delta   *Delta
	order   order
	items   map[StepID]*Item
	steps   []Item
	last    []StepID // what the next stage's step waits for
	pods    []StepID // API servers that are started anew
	reads   []StepID
	crossed bool // the steps wait for the API servers
}

// encrypt has API servers learn and forget keys, and says what waits for what:
//
//   - one after the other, and the objects in between;
//   - an API server that is started anew, or for the first time, has its file before;
//   - the first that writes with another key waits for all API servers that are
//     started anew: each of them must be able to read it;
//   - where the inventory wants no encryption any more, API servers that are started
//     without the file wait until nothing needs it.
func (d *Delta) encrypt(o order) []Item {
	k := keyOrder{delta: d, order: o, items: map[StepID]*Item{}}
	var finals []*Item
	server, directory := podID(apiServerPod), resource.Directory{Path: encryptionDirectory}.ID()
	for i := range d.Items {
		item := &d.Items[i]
		switch id := item.Step.Resource.ID(); {
		case id.Kind() == resource.KindEncryptionConfig:
			if item.Change.Changes() {
				finals = append(finals, item)
			}
		case id == server && item.Change.Changes():
			k.pods = append(k.pods, item.Step.ID())
		case id != server && id != directory:
			continue
		}
		k.items[item.Step.ID()] = item
	}
	for _, c := range d.keys {
		k.add(c)
	}
	if len(d.keys) > 0 && len(d.Plan.keyring) == 0 {
		for _, pod := range k.pods {
			o.wait(pod, k.last...)
		}
	}
	for _, item := range finals {
		k.finish(item)
	}
	return k.steps
}

// add brings one change among the items; what a host has in the end is an item
// already.
func (k *keyOrder) add(c keyring.Change) {
	wanted := len(k.delta.Plan.keyring) > 0
	if c.Stage != keyring.StageRead && wanted && !k.crossed {
		k.crossed = true
		k.last = slices.Concat(k.last, k.reads, k.pods, k.delta.apiServerGates())
	}
	restoring := k.delta.Plan.restores != nil
	if c.Stage != keyring.StageRead && restoring {
		k.last = append(k.last, NewStepID(Cluster, etcdGateID)) // the objects to rewrite are the backup's
	}
	switch c.Stage {
	case keyring.StageRewrite:
		key := k.delta.Plan.keyring.Of(c.Resource)[0]
		found, err := k.delta.Observed.Cluster.Stored(c.Resource)
		k.put(Cluster, resource.Rewrite{Resource: c.Resource, Key: key, Found: keyring.DescribeStored(found, err == nil)})
	case keyring.StageDrop:
		item := k.items[NewStepID(c.Host, resource.EncryptionConfig{Path: encryptionFile}.ID())]
		if item == nil {
			return
		}
		config, _ := item.Step.Resource.(resource.EncryptionConfig)
		config.Before, config.Read = c.Before, true
		item.Step.Resource = config
		item.Change.Fields = config.Keyring.Changes(c.Before)
		if !item.Change.Changes() { // the file is right now, but an earlier stage adds keys
			item.Change.Action = resource.Update
			item.Change.Reasons = []resource.Reason{{Cause: resource.Follows, Text: "no object needs the other keys any more"}}
		}
		k.order.wait(item.Step.ID(), k.last...)
		k.last = []StepID{item.Step.ID()}
	default:
		id := NewStepID(c.Host, resource.EncryptionStage{EncryptionConfig: resource.EncryptionConfig{Path: encryptionFile}, Stage: string(c.Stage)}.ID())
		k.put(c.Host, resource.EncryptionStage{
			EncryptionConfig: resource.EncryptionConfig{Path: encryptionFile, Keyring: c.After, Before: c.Before, Read: k.readsAnew(c)},
			Stage:            string(c.Stage), Reason: reasonOf(c),
		})
		if c.Stage == keyring.StageRead && wanted {
			k.reads = append(k.reads, id)
			k.order.wait(serverStep(c.Host), id)
		}
		if c.Stage == keyring.StageRead {
			for _, m := range k.delta.restoration { // etcd stops only when the backup's keys are in place
				k.order.wait(NewStepID(m.Name, m.ID()), id)
			}
		}
	}
}

// readsAnew reports whether an API server reads the file in that stage without being
// started anew.
func (k *keyOrder) readsAnew(c keyring.Change) bool {
	if c.Stage == keyring.StageRead && k.delta.Plan.restores != nil {
		return false // the API server may be down until etcd is restored
	}
	if c.Stage != keyring.StageRead || len(k.delta.Plan.keyring) == 0 {
		return true
	}
	item := k.items[serverStep(c.Host)]
	return item != nil && !isWritten(item.Change.Action)
}

// isWritten reports whether an action writes a file.
func isWritten(a resource.Action) bool {
	return slices.Contains([]resource.Action{resource.Create, resource.Update, resource.Replace, resource.Deferred}, a)
}

func reasonOf(c keyring.Change) resource.Reason {
	switch {
	case c.Before != nil && c.Before.Equal(c.After):
		return resource.Reason{Cause: resource.Unknown, Text: "the API server was not seen to have read it as it is"}
	case c.ForStored:
		return resource.Reason{Cause: resource.Follows, Text: "stored objects can't be read without these keys"}
	case c.Stage == keyring.StageWrite:
		return resource.Reason{Cause: resource.Follows, Text: "every API server can read it by then"}
	}
	return resource.Reason{Cause: resource.Intent, Text: "before any API server writes with another key, all can read it"}
}

// put adds a step after the last one.
func (k *keyOrder) put(host string, r resource.Resource) {
	step := Step{Host: host, Resource: r, After: slices.Clone(k.last)}
	directory := NewStepID(host, resource.Directory{Path: encryptionDirectory}.ID())
	if k.items[directory] != nil {
		step.After = append(step.After, directory)
	}
	step.After = sortedIDs(step.After)
	change, err := r.Diff(k.delta.Observed.Facts(host))
	if err != nil {
		k.delta.Problems = append(k.delta.Problems, Problem{host, err.Error(), ""})
		return
	}
	k.steps = append(k.steps, Item{&step, &change})
	k.last = []StepID{step.ID()}
}

// finish places a file as it is in the end: after all stages where there are some,
// else before its API server is started, or one API server after the other.
func (k *keyOrder) finish(item *Item) {
	config, ok := item.Step.Resource.(resource.EncryptionConfig)
	if !ok || config.Read { // it has its place
		return
	}
	if len(k.delta.keys) > 0 {
		config.Read = true
		item.Step.Resource = config
		k.order.wait(item.Step.ID(), k.last...)
		return
	}
	server := k.items[serverStep(item.Step.Host)]
	if server == nil || isWritten(server.Change.Action) {
		k.order.wait(serverStep(item.Step.Host), item.Step.ID())
		return
	}
	config.Read = true
	item.Step.Resource = config
	k.order.wait(item.Step.ID(), k.last...)
	k.last = []StepID{item.Step.ID()}
}
