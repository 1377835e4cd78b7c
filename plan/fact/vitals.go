package fact

import (
	"regexp"
	"time"
)

// Vitals holds the results of the short checks that `kinstall status` runs on a host before all
// others. A stopped component is not recorded: it refuses connections, so nothing waits for it.
type Vitals struct {
	Unreachable bool
	// EtcdSilent is true if the etcd member accepts no request, or completes no linearizable one.
	EtcdSilent     bool
	EtcdLeaderless bool
	// SlowSync is the member's mean fdatasync duration during this run. It is 0 unless that is too long.
	SlowSync time.Duration
	// APIErr is why the running API server is not ready. APILatency is how long a ready one took to
	// answer. Both are zero if the check had no clear result.
	APIErr     error
	APILatency time.Duration
	// KubeletSilent is true if the kubelet does not answer an API server, although others do.
	KubeletSilent bool
	// NotReady is true if Kubernetes has noticed the silent kubelet, and Services avoid its pods.
	NotReady bool
}

// EtcdFails reports whether the host's etcd member runs, but serves no reads.
func (v Vitals) EtcdFails() bool { return v.EtcdSilent || v.EtcdLeaderless }

// Failed reports whether a request to the host may hang.
func (v Vitals) Failed() bool {
	return v.Unreachable || v.EtcdFails() || v.APIErr != nil || v.KubeletSilent
}

// DisturbsServices reports whether a pod's request to a Service may hang because of the host.
func (v Vitals) DisturbsServices() bool { return v.APIErr != nil || v.KubeletSilent && !v.NotReady }

var slowEtcdSymptom = regexp.MustCompile(`waiting for etcd|a read returned|no answer within|deadline exceeded`)

// SlowEtcdExplains reports whether a slow etcd can cause an error message about an API server.
func SlowEtcdExplains(message string) bool { return slowEtcdSymptom.MatchString(message) }
