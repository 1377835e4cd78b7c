package apply

import (
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/resource"
)

// Summary counts the changes of a delta.
type Summary struct {
	Create         int `json:"create"`
	Change         int `json:"change"`
	Delete         int `json:"delete"`
	Restart        int `json:"restart"`
	Check          int `json:"check"`
	Deferred       int `json:"deferred"`
	HostsChanged   int `json:"hosts_changed"`
	HostsUnchanged int `json:"hosts_unchanged"`
	Hosts          int `json:"hosts"`
	Unreachable    int `json:"unreachable"`
	// The number of changes that wait for unreachable hosts.
	Later int `json:"later"`
	// The number of changes to Kubernetes objects and etcd keys. They belong to no host.
	Cluster int `json:"cluster"`
	// The number of changes on the local machine.
	Operator int `json:"operator"`
}

// Changes is the number of resources that would change.
func (s Summary) Changes() int {
	return s.Create + s.Change + s.Delete + s.Restart + s.Check + s.Deferred
}

// Summary counts the delta's changes.
func (d *Delta) Summary() Summary {
	s := Summary{Unreachable: len(d.Unreachable), Later: len(d.Later), Hosts: len(d.Hosts())}
	touched := map[string]bool{}
	for _, item := range d.Items {
		switch item.Change.Action {
		case resource.Create:
			s.Create++
		case resource.Update, resource.Replace:
			s.Change++
		case resource.Delete:
			s.Delete++
		case resource.Restart, resource.Reload:
			s.Restart++
		case resource.Verify:
			s.Check++
		case resource.Deferred:
			s.Deferred++
		}
		switch {
		case !item.Change.Changes():
		case item.Step.Host == model.Cluster:
			s.Cluster++
		case item.Step.Host == model.Operator:
			s.Operator++
		default:
			touched[item.Step.Host] = true
		}
	}
	for _, host := range d.Hosts() {
		switch {
		case touched[host]:
			s.HostsChanged++
		case d.Unreachable[host] == nil:
			s.HostsUnchanged++
		}
	}
	return s
}
