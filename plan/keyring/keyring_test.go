package keyring

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

func storageKey(name string) resource.StorageKey {
	if name == "" {
		return resource.InTheClear()
	}
	return resource.StorageKey{Provider: "secretbox", Name: name, Fingerprint: "of " + name}
}

// ringOf parses a comma-separated list of the keys that encrypt Secrets, such as "new,old". The key
// name "clear" stands for no encryption. "-" gives an empty Keyring, and "" gives nil.
func ringOf(text string) resource.Keyring {
	if text == "" {
		return nil
	}
	ring := resource.Keyring{}
	if text == "-" {
		return ring
	}
	for name := range strings.SplitSeq(text, ",") {
		ring["secrets"] = append(ring["secrets"], storageKey(strings.TrimPrefix(name, "clear")))
	}
	return ring
}

func ringText(ring resource.Keyring) string {
	var words []string
	for _, key := range ring["secrets"] {
		words = append(words, key.Name)
		if key.Name == "" {
			words[len(words)-1] = "clear"
		}
	}
	return strings.Join(words, ",")
}

// holderOf parses a host name and its keys, such as "a new,old". A host without keys has no
// encryption configuration file. The host name can have these prefixes:
//   - "+": the API server runs with the file
//   - "?": the API server may not have loaded the file
//   - "*": the host has no API server
func holderOf(text string) Holder {
	name, keys, _ := strings.Cut(text, " ")
	h := Holder{Host: strings.TrimLeft(name, "+?*"), Living: !strings.Contains(name, "*"), Runs: strings.Contains(name, "+"), Exists: keys != "", Ring: ringOf(keys)}
	h.Seen = h.Exists && !strings.Contains(name, "?")
	return h
}

func storedAs(first, last string) storedIn {
	return func(string) (fact.Stored, bool) {
		return fact.Stored{Count: 2, First: storageKey(first).Prefix(), Last: storageKey(last).Prefix()}, true
	}
}

func unknownStored(string) (fact.Stored, bool) { return fact.Stored{}, false }

// TestKeyStages checks that Plan derives the remaining stages from the API servers' files and
// etcd's data, no matter when an earlier apply was killed.
func TestKeyStages(t *testing.T) {
	for _, tt := range []struct {
		name    string
		holders []string
		wanted  string
		stored  storedIn
		want    []string
	}{
		{"a first installation", []string{"*a", "*b"}, "new", unknownStored, nil},
		{"as it is", []string{"+a new", "+b new"}, "new", unknownStored, nil},
		{"none, none wanted", []string{"a", "b"}, "-", unknownStored, nil},

		{"switched on", []string{"a", "b"}, "new", storedAs("", ""), []string{
			"read a: clear,new", "read b: clear,new", "write a: new,clear", "write b: new,clear", "rewrite secrets", "drop a: new", "drop b: new"}},
		{"one has its file", []string{"a clear,new", "b"}, "new", storedAs("", ""), []string{
			"read b: clear,new", "write a: new,clear", "write b: new,clear", "rewrite secrets", "drop a: new", "drop b: new"}},
		{"one writes", []string{"+a new,clear", "+b clear,new"}, "new", storedAs("", ""), []string{
			"write b: new,clear", "rewrite secrets", "drop a: new", "drop b: new"}},
		{"both write", []string{"+a new,clear", "+b new,clear"}, "new", storedAs("", "new"), []string{
			"rewrite secrets", "drop a: new", "drop b: new"}},
		{"written, but not verified as loaded", []string{"+a new,clear", "+?b new,clear"}, "new", storedAs("", "new"), []string{
			"read b: new,clear", "rewrite secrets", "drop a: new", "drop b: new"}},
		{"rewritten", []string{"+a new,clear", "+b new,clear"}, "new", storedAs("new", "new"), []string{
			"rewrite secrets", "drop a: new", "drop b: new"}},
		{"one has dropped", []string{"+a new", "+b new,clear"}, "new", storedAs("new", "new"), []string{
			"rewrite secrets", "drop b: new"}},
		{"one has dropped, and somebody wrote what it can't read", []string{"+a new", "+b new,clear"}, "new", storedAs("", "new"), []string{
			"read a: new,clear", "rewrite secrets", "drop a: new", "drop b: new"}},
		{"a new control-plane node", []string{"+a new", "*b"}, "new", unknownStored, nil},
		{"a new control-plane node during a key change", []string{"+a old", "*b"}, "new", storedAs("old", "old"), []string{
			"read a: old,new", "read b: old,new", "write a: new,old", "write b: new,old", "rewrite secrets", "drop a: new", "drop b: new"}},

		{"another key", []string{"+a old"}, "new", storedAs("old", "old"), []string{
			"read a: old,new", "write a: new,old", "rewrite secrets", "drop a: new"}},
		{"overtaken by a third", []string{"+a new,old", "+b old,new"}, "third", storedAs("new", "old"), []string{
			"read a: new,old,third", "read b: old,new,third", "write a: third,new,old", "write b: third,old,new", "rewrite secrets", "drop a: third", "drop b: third"}},
		{"rolled back", []string{"+a new,old", "+b old,new"}, "old", storedAs("new", "old"), []string{
			"write a: old,new", "rewrite secrets", "drop a: old", "drop b: old"}},
		{"a file that is gone", []string{"+a", "+b old"}, "new", storedAs("old", "old"), []string{
			"read a: old,new", "read b: old,new", "write a: new,old", "write b: new,old", "rewrite secrets", "drop a: new", "drop b: new"}},

		{"switched off", []string{"+a new", "+b new"}, "-", storedAs("new", "new"), []string{
			"read a: new,clear", "read b: new,clear", "write a: clear,new", "write b: clear,new", "rewrite secrets"}},
		{"one is started without", []string{"a", "+b clear,new"}, "-", storedAs("", ""), []string{"rewrite secrets"}},
		{"all are", []string{"a", "b"}, "-", storedAs("", ""), nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var holders []Holder
			for _, text := range tt.holders {
				holders = append(holders, holderOf(text))
			}
			var got []string
			for _, c := range Plan(holders, ringOf(tt.wanted), tt.stored) {
				if c.Stage == StageRewrite {
					got = append(got, "rewrite "+c.Resource)
				} else {
					got = append(got, fmt.Sprintf("%s %s: %s", c.Stage, c.Host, ringText(c.After)))
				}
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// keyWorld simulates API servers that share one etcd.
type keyWorld struct {
	servers []*keyServer
	objects map[string][]resource.StorageKey // by resource, the key that each object was written with
	wanted  resource.Keyring
}

// keyServer is an API server with the keys in its file and the keys that it has loaded.
type keyServer struct {
	Holder
	loaded resource.Keyring
}

func (w *keyWorld) stored(name string) (fact.Stored, bool) {
	var prefixes []string
	for _, key := range w.objects[name] {
		prefixes = append(prefixes, key.Prefix())
	}
	if len(prefixes) == 0 {
		return fact.Stored{}, true
	}
	return fact.Stored{Count: int64(len(prefixes)), First: slices.Min(prefixes), Last: slices.Max(prefixes)}, true
}

// The method `live` simulates background activity: API servers write objects and reload their
// files. It then checks that every server can read every object.
func (w *keyWorld) live(rt *rapid.T) {
	s := rapid.SampledFrom(w.servers).Draw(rt, "server")
	switch rapid.IntRange(0, 3).Draw(rt, "event") {
	case 0:
		name := rapid.SampledFrom([]string{"secrets", "configmaps"}).Draw(rt, "resource")
		w.objects[name] = append(w.objects[name], s.loaded.Of(name)[0])
	case 1, 2:
		w.reload(s)
	}
	for _, s := range w.servers {
		for name, keys := range w.objects {
			for _, key := range keys {
				if !slices.Contains(s.loaded.Of(name), key) {
					rt.Fatalf("%s reads %s with %v, and one lies under %s", s.Host, name, s.loaded.Of(name), key)
				}
			}
		}
	}
}

func (w *keyWorld) reload(s *keyServer) {
	if s.Runs {
		s.loaded = s.Ring
	}
}

// The method `apply` plans a key change and executes its stages in the same order as a real apply.
// The parameter `dies` is the number of the step at which the apply is killed, or 0 for never. The
// result reports whether the apply finished.
func (w *keyWorld) apply(rt *rapid.T, dies int) bool {
	on := len(w.wanted) > 0
	var holders []Holder
	for _, s := range w.servers {
		h := s.Holder
		if !on && !h.Runs {
			h.Ring, h.Exists = nil, false
		}
		holders = append(holders, h)
	}
	changes := Plan(holders, w.wanted, w.stored)
	step := 0
	next := func() bool {
		step++
		w.live(rt)
		return step != dies
	}
	crossed := false
	// The function `cross` turns encryption on or off. It restarts the API servers with or without
	// the encryption configuration file.
	cross := func() bool {
		crossed = true
		for _, s := range w.servers {
			if s.Runs != on {
				s.Runs = on
				s.loaded = nil
				w.reload(s)
			}
			if !next() {
				return false
			}
		}
		return true
	}
	for _, c := range changes {
		if on && c.Stage != StageRead && !crossed && !cross() {
			return false
		}
		if c.Stage == StageRewrite {
			for i := range w.objects[c.Resource] {
				writer := rapid.SampledFrom(w.servers).Draw(rt, "writer")
				w.objects[c.Resource][i] = writer.loaded.Of(c.Resource)[0]
				if !next() {
					return false
				}
			}
			continue
		}
		for _, s := range w.servers {
			if s.Host != c.Host {
				continue
			}
			s.Ring, s.Exists, s.Seen = c.After, true, false
			if !next() {
				return false
			}
			w.reload(s)
			s.Seen = s.Runs
			if !next() {
				return false
			}
		}
	}
	if !crossed && !cross() {
		return false
	}
	for _, s := range w.servers {
		if !on {
			s.Ring, s.Exists, s.Seen = nil, false, false
			continue
		}
		s.Ring, s.Exists = w.wanted, true // if the plan had no stages, nothing has written the file yet
		w.reload(s)
		s.Seen = true
	}
	return true
}

// TestKeyChangesKeepDataReadable simulates random key changes and interrupted applies. Every API
// server must always be able to read all data in etcd. After a complete apply, all data must use
// the desired keys.
func TestKeyChangesKeepDataReadable(t *testing.T) {
	if seed := flag.Lookup("rapid.seed"); seed.Value.String() == seed.DefValue { // use a fixed seed, unless the caller (such as `make test-changes`) set one
		if err := seed.Value.Set("1"); err != nil {
			t.Fatal(err)
		}
	}
	rapid.Check(t, func(rt *rapid.T) {
		w := &keyWorld{objects: map[string][]resource.StorageKey{"secrets": {resource.InTheClear()}, "configmaps": {resource.InTheClear()}}}
		for i := range rapid.IntRange(1, 3).Draw(rt, "servers") {
			w.servers = append(w.servers, &keyServer{Holder: Holder{Host: fmt.Sprint("master-", i), Living: true}})
		}
		for range rapid.IntRange(1, 8).Draw(rt, "applies") {
			w.wanted = resource.Keyring{}
			if key := rapid.SampledFrom([]string{"", "a", "b", "c"}).Draw(rt, "key"); key != "" {
				w.wanted["secrets"] = []resource.StorageKey{storageKey(key)}
				if rapid.Bool().Draw(rt, "more") {
					w.wanted["configmaps"] = w.wanted["secrets"]
				}
			}
			w.apply(rt, rapid.IntRange(0, 40).Draw(rt, "dies"))
		}
		if !w.apply(rt, 0) {
			rt.Fatal("it does not come to its end")
		}
		for name, keys := range w.objects {
			for _, key := range keys {
				if key != w.wanted.Of(name)[0] {
					rt.Fatalf("one of %s lies under %s, wanted is %v", name, key, w.wanted)
				}
			}
		}
		for _, s := range w.servers {
			if !s.Ring.Equal(w.wanted) || !s.loaded.Equal(w.wanted) {
				rt.Fatalf("%s has %v and has read %v", s.Host, s.Ring, s.loaded)
			}
		}
		var holders []Holder
		for _, s := range w.servers {
			holders = append(holders, s.Holder)
		}
		if left := Plan(holders, w.wanted, w.stored); len(left) > 0 {
			rt.Fatalf("left: %+v", left)
		}
	})
}
