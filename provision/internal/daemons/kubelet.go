package daemons

import (
	"slices"
	"sync"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// manifestLock keeps the rolling updates of a host's kubelet and of its static pods apart. A kubelet
// that has not read a pod's old manifest starts the new pod while the old one still holds its port. The
// kubelet's step takes the lock for writing, and the pods' steps share it.
func (ap *Appliers) manifestLock(host string) *sync.RWMutex {
	lock, _ := ap.manifestLocks.LoadOrStore(host, &sync.RWMutex{})
	return lock.(*sync.RWMutex)
}

// rollsControlPlaneKubelet reports whether a task is the rolling update of a kubelet with static pods.
func (ap *Appliers) rollsControlPlaneKubelet(t *step.Task, u resource.Unit) bool {
	return u.Name == plan.KubeletUnit && t.Batch == nil && t.Change.Action == resource.Restart &&
		slices.Contains(ap.Fleet.HostsWith(inventory.RoleMaster), t.Step.Host)
}
