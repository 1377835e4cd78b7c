package resource

import (
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
)

// Member is one file that is extracted from a downloaded artifact and installed on the host.
type Member struct {
	From string // path inside the archive; "" when the artifact is the file itself
	To   string // absolute path on the host
	Mode uint32 // default 0755
}

// Artifact is one file downloaded from a software release. Its SHA-256 is verified on the host
// before its Members are installed.
type Artifact struct {
	Name     string // "etcd"
	Version  string
	Location string // HOST/PATH of the official download; a mirror uses the same path
	SHA256   string // digest of the download, in lower-case hex
	Members  []Member
	// Replaceable allows other software to overwrite the installed files. Only a file that is
	// missing, empty or not executable then counts as drift.
	Replaceable bool `json:",omitempty"`
}

func (a Artifact) ID() ID { return NewID(KindArtifact, a.Name) }

func (a Artifact) Queries() []fact.Query {
	var queries []fact.Query
	for _, m := range a.Members {
		queries = append(queries, fact.Query{Kind: fact.KindFile, Name: m.To, Trusted: true})
	}
	return queries
}

func (a Artifact) InputDigest(fact.Set) (string, bool) { return a.SHA256, true }

// Own returns the owner and mode of the installed file. The default mode is 0755.
func (m Member) Own() Ownership { return Ownership{Mode: m.Mode}.withDefaults(0o755) }

// Damaged reports whether the member is a program whose installed file is empty or not executable.
func (m Member) Damaged(found fact.File) bool {
	return m.Own().Mode&0o111 != 0 && (found.Mode&0o111 == 0 || found.SHA256 == SHA256(nil))
}

// Diff compares the installed files with the digests that the host recorded when it unpacked this
// download.
func (a Artifact) Diff(facts fact.Set) (Change, error) {
	record, known := recorded(facts, a.ID())
	change := Change{Action: NoOp, Record: record}
	missing, drifted := 0, 0
	for _, m := range a.Members {
		found, err := facts.File(m.To)
		if err != nil {
			return Change{}, err
		}
		switch {
		case found.Exists && found.Type != "file":
			return Change{}, fmt.Errorf("%s: expected a file, found a %s; move it aside", m.To, found.Type)
		case !found.Exists:
			missing++
			if known {
				change.because(Drift, m.To+" deleted on the host")
			}
		case a.Replaceable && !m.Damaged(found):
		case known && record.Digest == a.SHA256 && found.SHA256 != record.Files[m.To]:
			drifted++
			change.because(Drift, m.To+" changed on the host")
		case found.Mode != m.Own().Mode:
			drifted++
			change.because(Drift, fmt.Sprintf("%s has mode %04o", m.To, found.Mode))
		}
	}
	switch {
	case missing == len(a.Members) && !known:
		change.Action = Create
	case record.Digest != a.SHA256:
		change.Action = Update
		if known {
			change.because(Intent, "another version is installed")
		} else {
			change.because(Missing, "exists, but was not installed by kinstall")
		}
	case missing+drifted > 0:
		change.Action = Update
	default:
		return change, nil
	}
	change.Fields = append(change.Fields, Field{Name: "version", Before: record.Version, After: a.Version}, Field{Name: "sha256", Before: record.Digest, After: a.SHA256})
	for _, m := range a.Members {
		change.Fields = append(change.Fields, Field{Name: "installs", After: m.To})
	}
	return change, nil
}
