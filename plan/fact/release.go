package fact

// Queries about add-ons. The API server answers them.
const (
	// KindRelease's Name is NAMESPACE/NAME of a Helm release. WantSHA256 is the fingerprint
	// that the hosts have recorded for it.
	KindRelease Kind = "release"
	// KindLiveObject's Name has the same form as KindObject's. The query is used for objects that
	// may be deleted.
	KindLiveObject Kind = "liveobject"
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
	Revision  int    // the latest; 0 if there is no release
	Status    string // of that revision: "deployed", "failed", …
	Installed string // its chart, as NAME-VERSION

	Action       HelmAction // "" if the release is up to date
	ValuesChange bool
	Reason       string // why Action is needed, if neither the chart's version nor the values change
	Hooks        []Hook // the hooks that Action runs, in order
	// Fingerprint identifies the chart, values and APIs of a release that is up to date.
	Fingerprint string
	// Preview is true if the chart was rendered without the cluster. The real objects may differ.
	Preview bool
}

// Hook is a Helm hook that runs.
type Hook struct {
	Event  string // "pre-install"
	Object string // "Job migrate"
}

// Release is the answer to a release query.
type Release struct {
	ReleaseOperation
	Chart  string   // the chart in the inventory, as NAME-VERSION
	Groups []string // API groups whose CRDs the chart may need
	// Invalid describes an error in the chart or its values. Failed is why the chart could not be
	// rendered for the cluster in its current state. If Failed is set, the field Objects holds a
	// preview, if one exists.
	Invalid, Failed string

	CRDs    []ReleaseObject // of the chart's crds folders
	Objects []ReleaseObject
	// HookObjects lists the objects of all hooks. Removed lists the objects that the Helm action
	// removes from the release. The Set also has a LiveObject answer for each removed object.
	HookObjects, Removed []string
	Moved                bool // another release has taken over some of its objects
}

// ReleaseObject is an object of a chart.
type ReleaseObject struct {
	APIVersion, Kind, Namespace, Name string
	// Manifest and YAML are empty if the object is up to date. YAML contains no secrets.
	Manifest []byte
	YAML     string
	Found    *Object // nil in a preview
	// Regenerated is true for an existing Secret whose generated values would be replaced.
	Regenerated bool
}

// LiveObject is the identity of an object on the cluster.
type LiveObject struct {
	UID           string // "" if the object does not exist
	ClusterScoped bool
	Keep          bool // it has the annotation helm.sh/resource-policy: keep
}

// Release returns the answer about a Helm release.
func (s Set) Release(name string) (Release, error) { return get[Release](s.answers, KindRelease, name) }

// LiveObject returns the identity of an object.
func (s Set) LiveObject(name string) (LiveObject, error) {
	return get[LiveObject](s.answers, KindLiveObject, name)
}
