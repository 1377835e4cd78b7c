package keyset

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Record describes the cluster's keys and their history. Control-plane nodes store it. The zero
// value means that the cluster has no record.
type Record struct {
	// Cluster identifies the cluster. It is derived from its first keys and never changes.
	Cluster string `json:"cluster"`
	// Generation counts the changes. If nodes disagree, the record with the highest generation is
	// current.
	Generation int `json:"generation"`
	Keys       Set `json:"keys"`
	// Earlier lists the digests that each entry had before, oldest first.
	Earlier map[string][]string `json:"earlier,omitempty"`
	// Retired lists the public keys that were trusted and no longer are.
	Retired []string `json:"retired,omitempty"`
	// Encryption lists the encryption keys that inventories have selected, latest last.
	Encryption []string `json:"encryption,omitempty"`
	// Lock is the digest of the lock file.
	Lock string `json:"lock"`
}

// maxEarlier limits Record.Earlier for each entry. Retired keys are never dropped.
const maxEarlier = 30

// Update returns the record after an apply with these keys. The encryption parameter names the
// selected encryption key, or is "". If nothing differs, the generation does not change.
func (r Record) Update(keys Set, encryption string, lock []byte) Record {
	next := r
	next.Keys, next.Lock, next.Earlier = keys, Digest(lock), map[string][]string{}
	next.Retired = slices.Clone(r.Retired)
	for name, key := range keys {
		before := r.Keys[name]
		earlier := moveLast(r.Earlier[name], before.Digest)
		earlier = slices.DeleteFunc(earlier, func(digest string) bool { return digest == key.Digest })
		if len(earlier) > 0 {
			next.Earlier[name] = earlier[max(0, len(earlier)-maxEarlier):]
		}
		for _, trusted := range before.Trusted {
			if !slices.Contains(key.Trusted, trusted) {
				next.Retired = append(next.Retired, trusted)
			}
		}
	}
	slices.Sort(next.Retired)
	next.Retired = slices.Compact(next.Retired)
	next.Encryption = moveLast(r.Encryption, encryption)
	if next.Cluster == "" {
		next.Cluster = Digest(encode(keys))
	}
	if !next.Equal(r) {
		next.Generation++
	}
	return next
}

// moveLast returns a copy of list with item moved or appended to the end. It ignores an empty item.
func moveLast(list []string, item string) []string {
	others := slices.DeleteFunc(slices.Clone(list), func(other string) bool { return other == item })
	if item == "" {
		return others
	}
	return append(others, item)
}

// Equal compares two records as they are stored.
func (r Record) Equal(other Record) bool { return string(encode(r)) == string(encode(other)) }

// Latest returns the index of the current record among the records of several nodes, or -1 for an
// empty list. If the records belong to different clusters, the cluster with the most records is
// chosen, regardless of generation.
func Latest(records []Record) int {
	rank := func(r Record) []int {
		sameCluster, identical := 0, 0
		for _, other := range records {
			if other.Cluster == r.Cluster {
				sameCluster++
			}
			if other.Equal(r) {
				identical++
			}
		}
		return []int{sameCluster, r.Generation, identical}
	}
	latest := -1
	for i, r := range records {
		if latest < 0 || slices.Compare(rank(r), rank(records[latest])) > 0 {
			latest = i
		}
	}
	return latest
}

// Relation is the result of comparing an entry of a pki directory with the cluster's entry of the
// same name.
type Relation int

// The relations. Only entries that are Current or Newer may be applied.
const (
	Current   Relation = iota
	Newer              // a new entry, a renewed certificate, or the next stage of a rotation
	Missing            // the directory lacks the entry, or the next key of its rotation
	Older              // the cluster has replaced the entry
	Unrelated          // the cluster never had the entry, and no rotation produces it
)

// Usable reports whether hosts may receive an entry with this relation.
func (r Relation) Usable() bool { return r == Current || r == Newer }

// Compare returns the Relation of a pki directory's entry to the record.
func (r Record) Compare(name string, local Key) Relation {
	current, recorded := r.Keys[name]
	switch {
	case recorded && local.Digest == "":
		return Missing
	case local.Digest == current.Digest && current.Next != "" && local.Next != current.Next:
		return Missing
	case local.Digest == current.Digest:
		return Current
	case slices.Contains(r.Earlier[name], local.Digest), Overlap(local.Trusted, r.Retired):
		return Older
	case !recorded, strings.HasPrefix(name, StepPrefix): // users may edit the secret of a step
		return Newer
	case !slices.Contains(local.Trusted, current.Signer), !slices.Contains(current.Trusted, local.Signer):
		// A rotation always keeps the current signing key trusted. It signs with a new key only
		// after that key is trusted.
		return Unrelated
	case current.Next != "" && !slices.Contains(local.Trusted, current.Next):
		return Older
	case Subset(local.Trusted, current.Trusted), Subset(current.Trusted, local.Trusted):
		return Newer
	}
	return Unrelated
}

// Foreign reports whether a directory has CAs, none of which the cluster has ever used.
func (r Record) Foreign(local Set) bool {
	foreign := false
	for name, key := range local {
		current := r.Keys[name]
		if key.Signer == "" || current.Signer == "" {
			continue
		}
		if Overlap(key.Trusted, current.Trusted) || Overlap(key.Trusted, r.Retired) {
			return false
		}
		foreign = true
	}
	return foreign
}

// Retire returns the record without the named entry, and marks the entry's keys as retired unless
// they are in inUse. This is needed after a rotation by an older kinstall that keeps no record.
func (r Record) Retire(name string, inUse []string) Record {
	r.Retired = slices.Clone(r.Retired)
	for _, key := range r.Keys[name].Trusted {
		if !slices.Contains(inUse, key) {
			r.Retired = append(r.Retired, key)
		}
	}
	r.Keys = maps.Clone(r.Keys)
	delete(r.Keys, name)
	return r
}

// Header is the unencrypted first line of a node's copy of the pki directory.
type Header struct {
	Version int `json:"version"`
	Record
	// Recipient is the age recipient that the copy is encrypted for. KeySHA256 is the
	// digest of the file on the same node that holds the matching identity.
	Recipient string `json:"recipient"`
	KeySHA256 string `json:"key_sha256"`
}

const (
	// headerPrefix marks the only line that the probe may read from a file with keys.
	headerPrefix  = "# keys: "
	headerVersion = 1
)

// ErrNewerFormat means that a newer kinstall wrote the header.
var ErrNewerFormat = errors.New("was written by a newer kinstall")

// Line encodes the header, with a trailing newline.
func (h Header) Line() string {
	h.Version = headerVersion
	return headerPrefix + string(encode(h)) + "\n"
}

// ParseHeader decodes the output of Line.
func ParseHeader(line string) (Header, error) {
	var h Header
	text, ok := strings.CutPrefix(line, headerPrefix)
	switch err := json.Unmarshal([]byte(text), &h); {
	case h.Version > headerVersion:
		return Header{}, fmt.Errorf("%w (format %d)", ErrNewerFormat, h.Version)
	case !ok || err != nil || h.Generation < 1:
		return Header{}, errors.New("has no valid header")
	}
	return h, nil
}

func encode(value any) []byte {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err) // strings, numbers and maps of strings always encode
	}
	return data
}
