package keyset

import (
	"errors"
	"strings"
	"testing"
)

// The function `ca` returns the Key of a CA that signs with the first of the trusted keys. The
// parameter next names the key that will sign after a rotation, or is "".
func ca(next string, trusted ...string) Key {
	return Key{Digest: strings.Join(trusted, "+"), Signer: trusted[0], Trusted: trusted, Next: next}
}

func recordAfter(states ...Key) Record {
	var r Record
	for _, key := range states {
		r = r.Update(Set{"etcd": key}, "", nil)
	}
	return r
}

func TestCompareDuringRotation(t *testing.T) {
	stages := []Key{ca("", "old"), ca("new", "old", "new"), ca("", "new", "old"), ca("", "new")}
	for at := range stages {
		record := recordAfter(stages[:at+1]...)
		for have, local := range stages {
			want := Older
			switch {
			case have == at:
				want = Current
			case have == at+1:
				want = Newer
			case have > at:
				want = Unrelated // the local key is more than one stage ahead
			}
			if got := record.Compare("etcd", local); got != want {
				t.Errorf("cluster at stage %d, directory at stage %d: got relation %d, want %d", at, have, got, want)
			}
		}
	}
}

func TestCompare(t *testing.T) {
	first, rotating := ca("", "old"), ca("new", "old", "new")
	renewed := first
	renewed.Digest = "renewed"
	for name, c := range map[string]struct {
		record Record
		local  Key
		want   Relation
	}{
		"no record":                    {Record{}, first, Newer},
		"lost":                         {recordAfter(first), Key{}, Missing},
		"renewed here":                 {recordAfter(first), renewed, Newer},
		"renewed elsewhere":            {recordAfter(first, renewed), first, Older},
		"replaced in one step":         {recordAfter(first), ca("", "other"), Unrelated},
		"next key not committed":       {recordAfter(first, rotating), ca("", "old", "new"), Missing},
		"two rotations began":          {recordAfter(first, ca("", "old", "new")), ca("mine", "old", "mine"), Unrelated},
		"record began in the rotation": {recordAfter(rotating), first, Older},
		"retired key appended":         {recordAfter(first, ca("", "new")), ca("", "new", "old"), Older},
	} {
		if got := c.record.Compare("etcd", c.local); got != c.want {
			t.Errorf("%s: got relation %d, want %d", name, got, c.want)
		}
	}
}

func TestCompareSecrets(t *testing.T) {
	one, two := Key{Digest: "1"}, Key{Digest: "2"}
	r := Record{}.Update(Set{"encryption-a": one, "step-a": one}, "a", nil)
	if got := r.Compare("encryption-a", two); got != Unrelated {
		t.Errorf("another encryption key of the same name has relation %d", got)
	}
	if got := r.Compare("step-a", two); got != Newer {
		t.Errorf("an edited step secret has relation %d", got)
	}
	if got := r.Update(Set{"encryption-a": one, "step-a": two}, "a", nil).Compare("step-a", one); got != Older {
		t.Errorf("the previous step secret has relation %d", got)
	}
}

func TestUpdateCountsOnlyChanges(t *testing.T) {
	r := recordAfter(ca("", "old"), ca("", "old"))
	next := r.Update(r.Keys, "", []byte("another lock file"))
	if r.Generation != 1 || next.Generation != 2 || r.Cluster == "" || next.Cluster != r.Cluster {
		t.Errorf("%+v, then %+v", r, next)
	}
}

func TestLatest(t *testing.T) {
	first := recordAfter(ca("", "old"))
	second, abandoned := first.Update(first.Keys, "a", nil), first.Update(first.Keys, "b", nil)
	foreign := recordAfter(ca("", "x"), ca("", "y"), ca("", "z"))
	for name, c := range map[string]struct {
		records []Record
		want    int
	}{
		"none":                      {nil, -1},
		"two nodes were down":       {[]Record{first, second, first}, 1},
		"a killed apply wrote one":  {[]Record{abandoned, second, second}, 1},
		"a node of another cluster": {[]Record{foreign, first, second}, 2},
	} {
		if got := Latest(c.records); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestHeader(t *testing.T) {
	want := Header{Record: recordAfter(ca("", "old"), ca("", "new")), Recipient: "age1", KeySHA256: "ab"}
	if got, err := ParseHeader(want.Line()); err != nil || !got.Equal(want.Record) || got.Recipient != want.Recipient {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := ParseHeader(`# keys: {"version":2,"keys":[]}`); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("a newer format: %v", err)
	}
	for _, line := range []string{"", "# keys: ", "# keys: null", want.Line()[:40]} {
		if _, err := ParseHeader(line); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}
