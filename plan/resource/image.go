package resource

import (
	"github.com/kinstall/kinstall/plan/fact"
)

// Image is a container image imported from an archive into containerd, or
// loaded into Docker.
type Image struct {
	Reference string // image name: "registry.k8s.io/pause:3.10.1"
	Location  string // HOST/PATH of the archive
	SHA256    string // digest of the archive
	Docker    bool   // load into Docker instead of containerd
}

func (i Image) ID() ID { return NewID(KindImage, i.Reference) }

func (i Image) Queries() []fact.Query {
	if i.Docker {
		return []fact.Query{{Kind: fact.KindDockerImage, Name: i.Reference}}
	}
	return []fact.Query{{Kind: fact.KindImage, Name: i.Reference}}
}

func (i Image) InputDigest(fact.Set) (string, bool) { return i.SHA256, true }

func (i Image) Diff(facts fact.Set) (Change, error) {
	observed, engine := facts.Image, "containerd"
	if i.Docker {
		observed, engine = facts.DockerImage, "Docker"
	}
	found, err := observed(i.Reference)
	if err != nil {
		return Change{}, err
	}
	record, known := recorded(facts, i.ID())
	change := Change{Action: NoOp, Record: fact.Record{Digest: i.SHA256}}
	if known && record.Digest == i.SHA256 {
		if change.Record.Content = record.Content; record.Content == "" {
			change.Record.Content = found.Digest // the state file has no image digest yet, so store the current one
		}
	}
	switch {
	case !found.Observable && known && record.Digest == i.SHA256:
		change.Action = Deferred
		change.because(Unknown, engine+" does not answer yet")
	case !found.Exists:
		change.Action = Create
		if known && found.Observable {
			change.because(Drift, "deleted on the host")
		}
	case record.Digest != i.SHA256:
		change.Action = Replace
		if known {
			change.because(Intent, "another archive was imported")
		} else {
			change.because(Missing, "exists, but was not imported by kinstall")
		}
	case found.Digest != change.Record.Content && found.Digest != "":
		change.Action = Replace
		change.because(Drift, "the name now refers to a different image than the imported one")
		change.Fields = append(change.Fields, Field{Name: "image", Before: found.Digest, After: record.Content})
		return change, nil
	default:
		return change, nil
	}
	change.Fields = append(change.Fields, Field{Name: "sha256", Before: record.Digest, After: i.SHA256})
	return change, nil
}
