package fact

import "strings"

// Queries about add-ons. The API server answers them.
const (
	// KindRelease queries a Helm release. Query.Name is the release's NAMESPACE/NAME.
	// Query.WantSHA256 is the release's fingerprint (see ReleaseOperation) from the hosts' state
	// files.
	KindRelease Kind = "release"
	// KindLiveObject queries the UID of an object that an apply may delete. Query.Name has the same
	// form as for KindObject.
	KindLiveObject Kind = "liveobject"
	// KindDependents queries the objects that hold data and have an owner. It has no name.
	KindDependents Kind = "dependents"
)

// HelmAction is what Helm does to a release.
type HelmAction string

// The actions.
const (
	Install   HelmAction = "install"
	Upgrade   HelmAction = "upgrade"
	Uninstall HelmAction = "uninstall"
)

// ReleaseOperation is the state of a Helm release, and the Helm action that would update it.
type ReleaseOperation struct {
	Revision  int    // the latest revision number; 0 if the release is not installed
	Status    string // the status of the latest revision: "deployed", "failed", …
	Installed string // the chart of the latest revision, as NAME-VERSION

	Action       HelmAction // "" if the release is up to date
	ValuesChange bool
	Reason       string // why Action is needed, if neither the chart's version nor the values change
	Hooks        []Hook // the hooks that Action runs, in order
	// Fingerprint identifies the chart, the values and the APIs with which the release was found to
	// be up to date. While it still matches, later plans need not render the chart again.
	Fingerprint string
	// Preview is true if the chart was rendered without access to the cluster. The objects that
	// Helm finally installs may then differ.
	Preview bool

	// OwnRevision is the last revision that kinstall has labelled as its own, or 0. Earlier versions
	// of kinstall set no label.
	OwnRevision int
	// ManifestDigest identifies the latest revision's objects. It is the beginning of a Fingerprint.
	ManifestDigest string
	// Downgrade is true if the inventory's chart is older than the installed one.
	Downgrade bool
	// Running is true if another Helm operation on the release may still be running.
	Running bool
}

// ChangedElsewhere reports whether someone other than kinstall has deployed the latest revision. The
// argument is the release's recorded fingerprint, or "". A release that kinstall adopts counts only
// if it would be downgraded.
func (r ReleaseOperation) ChangedElsewhere(recorded string) bool {
	switch {
	case r.Revision == r.OwnRevision:
		return false
	case strings.HasPrefix(recorded, r.ManifestDigest+"."): // kinstall has deployed or accepted these objects
		return r.Downgrade && r.OwnRevision > 0
	}
	return r.Downgrade || r.OwnRevision > 0 || recorded != "" && r.Status == "deployed"
}

// Hook is a Helm hook that an install, upgrade or uninstall runs.
type Hook struct {
	Event  string // "pre-install"
	Object string // "Job migrate"
}

// Release is the answer to a release query.
type Release struct {
	ReleaseOperation
	Chart  string   // the chart in the inventory, as NAME-VERSION
	Groups []string // API groups whose CRDs the chart may need
	// Invalid describes an error in the chart or its values. The field Failed holds the reason why
	// the chart could not be rendered against the cluster in its current state. In that case, the
	// field Objects holds the result of rendering without the cluster, if there is such a result.
	Invalid, Failed string

	CRDs    []ReleaseObject // the objects in the chart's crds folders
	Objects []ReleaseObject
	// HookObjects lists the objects of all hooks. Removed lists the objects that the Helm action
	// removes from the release. The Set also has a LiveObject answer for each removed object.
	HookObjects, Removed []string
	// HooksBefore and HooksAfter are the hooks of the action's events in the installed and in the new
	// revision, as YAML without secrets.
	HooksBefore, HooksAfter string
	Moved                   bool // true if some objects of this release now belong to another release
	// Replaced maps the UID of each existing object that a hook deletes and recreates to the
	// object's name in messages. It lists only objects that lose data.
	Replaced map[string]string
}

// ReleaseObject is an object of a chart.
type ReleaseObject struct {
	APIVersion, Kind, Namespace, Name string
	// Manifest and YAML are empty if the object is up to date. YAML contains no secrets.
	Manifest []byte
	YAML     string
	Found    *Object // the object's state in the cluster; nil if the chart was rendered without the cluster
	// Regenerated is true if the object is an existing Secret, and an upgrade would replace its
	// values with newly generated ones.
	Regenerated bool
}

// LiveObject is the identity of an object on the cluster.
type LiveObject struct {
	UID                string // "" if the object does not exist
	ClusterScoped      bool
	Keep               bool   // it has the annotation helm.sh/resource-policy: keep
	GitOps, Finalizers string // as in Object
	Expires            string `json:",omitempty"` // the value of resource.ExpiresAnnotation
	YAML               string `json:",omitempty"` // without secrets, for the comparison with a successor
}

// Dependents is the part of the cluster's ownership graph that leads to data. Kubernetes deletes an
// object when all of its owners are deleted.
type Dependents struct {
	Owners map[string][]string // the UIDs of each object's owners, by UID
	Data   map[string]string   // the name in messages of each object that holds data, by UID
	Failed string              // why the graph is incomplete, or ""
}

// Dependents returns the ownership graph.
func (s Set) Dependents() (Dependents, error) { return get[Dependents](s.answers, KindDependents, "") }

// Release returns the answer about a Helm release.
func (s Set) Release(name string) (Release, error) { return get[Release](s.answers, KindRelease, name) }

// LiveObject returns the identity of an object.
func (s Set) LiveObject(name string) (LiveObject, error) {
	return get[LiveObject](s.answers, KindLiveObject, name)
}
