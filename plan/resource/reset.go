package resource

import (
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Reset restores a host to its state before installation, using the list and the file copies that
// the host saved (see fact.OriginalsPath). It runs after all managed resources are removed. As its
// last action, it deletes kinstall's own state files.
type Reset struct {
	Packages bool // also uninstall the packages that kinstall installed
}

func (r Reset) ID() ID { return NewID(KindReset, "host") }

func (r Reset) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindFile, Name: fact.OriginalsPath, Content: true}}
}

func (r Reset) Diff(facts fact.Set) (Change, error) {
	list, err := facts.File(fact.OriginalsPath)
	if err != nil || !list.Exists && len(facts.Host.State.Resources) == 0 {
		return Change{Action: NoOp}, err
	}
	change := Change{Action: Delete, Evidence: list.SHA256}
	change.because(Follows, "restores the host to its state before installation")
	if !list.Exists {
		change.because(Unknown, "installed by an older kinstall, which did not record the original state")
	}
	originals, err := r.Originals(facts)
	if err != nil {
		return Change{}, err
	}
	for _, name := range []string{"removes", "uninstalls", "restores", "sets"} { // group the fields by verb
		for _, o := range originals {
			if verb, what := r.undone(o, originals); verb == name {
				change.Fields = append(change.Fields, Field{Name: verb, After: what})
			}
		}
	}
	return change, nil
}

// The method undone describes, for display in a plan, how the reset restores the item o. It returns
// empty strings if another step removes the item, or if the item is inside a directory that is
// removed.
func (r Reset) undone(o fact.Original, all []fact.Original) (verb, what string) {
	switch {
	case o.Kind == fact.OriginalDirectory && (o.Absent() || o.WasEmpty()):
		if !slices.ContainsFunc(all, func(above fact.Original) bool {
			return above.Kind == fact.OriginalDirectory && above.Absent() && strings.HasPrefix(o.Name, above.Name+"/")
		}) {
			return "removes", o.Name
		}
	case o.Kind == fact.OriginalUser && o.Absent():
		return "removes", "user " + o.Name
	case o.Kind == fact.OriginalPackage && o.Absent() && r.Packages:
		return "uninstalls", o.Name
	case o.Absent():
	case o.Kind == fact.OriginalFile:
		return "restores", o.Name
	case o.Kind == fact.OriginalSwap && o.Value != "":
		return "restores", "swap"
	case o.Kind == fact.OriginalSysctl:
		return "sets", strings.ReplaceAll(o.Name, "/", ".") + "=" + o.Value
	}
	return "", ""
}

// Originals returns the list that describes the host's state before installation. Older versions of
// kinstall did not write this list, so the function adds the directories from the host's state file
// that the list lacks. If such a directory is used only by the cluster, the function assumes that
// kinstall created it.
func (r Reset) Originals(facts fact.Set) ([]fact.Original, error) {
	list, err := facts.File(fact.OriginalsPath)
	if err != nil {
		return nil, err
	}
	originals := fact.ParseOriginals(list.Content)
	noted := map[string]bool{}
	for _, o := range originals {
		noted[o.Name] = true
	}
	var recorded []fact.Original
	for id, record := range facts.Host.State.Resources {
		id := ID(id)
		if id.Kind() != KindDirectory || noted[id.Name()] {
			continue
		}
		o := fact.Original{Kind: fact.OriginalParent, Name: id.Name(), Value: fact.OriginalAbsent}
		if !strings.HasSuffix(record.Digest, " root:root") || slices.ContainsFunc(ownDirectories, func(own string) bool { return strings.HasPrefix(id.Name()+"/", own) }) {
			o.Kind = fact.OriginalDirectory
		}
		recorded = append(recorded, o)
	}
	slices.SortFunc(recorded, func(a, b fact.Original) int { return strings.Compare(a.Name, b.Name) })
	return append(originals, recorded...), nil
}

// ownDirectories lists the directories that contain only files of the cluster.
var ownDirectories = []string{"/etc/kubernetes/", "/etc/etcd/", "/etc/flannel/", "/etc/kinstall/", "/usr/local/lib/kinstall/", "/var/lib/kubelet/", "/var/lib/kube-proxy/"}
