package fleet

import (
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
)

// The state is written only if a record has changed.
func TestStateIsWrittenWhenARecordDiffers(t *testing.T) {
	record := fact.Record{Digest: "d", Files: map[string]string{"/a": "1"}, Inputs: map[string]string{"file:/a": "1"}, Started: "boot/1"}
	for name, test := range map[string]struct {
		record fact.Record
		write  bool
	}{
		"the same":        {record, false},
		"another digest":  {fact.Record{Digest: "e", Files: record.Files, Inputs: record.Inputs, Started: record.Started}, true},
		"another file":    {fact.Record{Digest: "d", Files: map[string]string{"/a": "2"}, Inputs: record.Inputs, Started: record.Started}, true},
		"another input":   {fact.Record{Digest: "d", Files: record.Files, Started: record.Started}, true},
		"another process": {fact.Record{Digest: "d", Files: record.Files, Inputs: record.Inputs, Started: "boot/2"}, true},
	} {
		var keeper StateKeeper
		keeper.Load(fact.State{Resources: map[string]*fact.Record{"unit:a.service": &record}})
		keeper.Put("unit:a.service", test.record)
		if written := keeper.take() != nil; written != test.write {
			t.Errorf("%s: written: %v", name, written)
		}
	}
}

func TestStateNamesItsHostWhileSomethingIsManaged(t *testing.T) {
	var keeper StateKeeper
	keeper.Load(fact.State{Cluster: "site", Resources: map[string]*fact.Record{"unit:a.service": {}}})
	for _, write := range []bool{true, false} {
		keeper.claim("site", "one")
		if written := keeper.take() != nil; written != write || keeper.Snapshot().Host != "one" {
			t.Errorf("written: %t, want %t; state: %+v", written, write, keeper.Snapshot())
		}
	}
	keeper.Remove("unit:a.service")
	keeper.claim("site", "one")
	if host := keeper.Snapshot().Host; host != "" {
		t.Errorf("a removed machine is still %q", host)
	}
}
