package component

import (
	"time"

	"github.com/kinstall/kinstall/plan/internal/layout"
)

const (
	// statePoll is how often HAProxy compares a server with the other servers.
	statePoll = 500 * time.Millisecond
	// memberGrace is how long an etcd member may fail its checks, while another one is stable, before
	// HAProxy closes its connections. One failed check is not enough, and neither is a stall of all
	// members that ends at slightly different times.
	memberGrace = 3500 * time.Millisecond
	// serverGrace is the same for an API server, which must have time to move to another member.
	serverGrace = memberGrace + 3*time.Second
	// serverHold is how long a failed API server must be ready before it gets new connections.
	serverHold = 30 * time.Second
	// memberHold is shorter, so that an API server that restarts after etcd returns to its own member.
	memberHold = 15 * time.Second
	// shutdownGrace replaces serverGrace for an API server that has announced its shutdown. The
	// kubelet gives it this long to finish its requests.
	shutdownGrace = 30 * time.Second
	// Each grace period is slowFactor times as long while no stable server answers within
	// quickAnswer. A leader with a slow disk slows down all members, and each one fails a check at times.
	quickAnswer = 500 * time.Millisecond
	slowFactor  = 3
)

// failover is the template data with which HAProxy chooses among API servers or etcd members:
//   - A server that is not ready gets no new connections. If another server is ready, it also loses
//     its open ones, and sooner if that server is stable and answers quickly.
//   - After that, or after two short failures, it is not stable until it has been ready for a while.
//     Until then, it gets new connections only if no other server is stable.
//   - If no server is ready, all are used.
type failover struct {
	Servers []upstreamServer
	// Neighbors are the other hosts that a host with a virtual IP probes.
	Neighbors []upstreamServer

	CAFile      string // verifies the servers
	Certificate string // the client certificate of the checks, or ""
	Interval    string // between checks
	Ready       string // the HTTP statuses that mean ready

	StateAddress string
	StatePort    int
	Poll         string
	QuickMillis  int64
	SlowFactor   int
	// These durations are numbers of polls. The grace periods are those without a quick server.
	Grace, ShutdownGrace, Penalty int
}

// newFailover returns the timing of a proxy that listens on a port.
func newFailover(port int, interval, grace, hold time.Duration) failover {
	return failover{
		Interval: duration(interval), StateAddress: layout.ProxyStateAddress, StatePort: port, Poll: duration(statePoll),
		QuickMillis: quickAnswer.Milliseconds(), SlowFactor: slowFactor, Penalty: int(hold / statePoll),
		Grace: slowFactor * int(grace/statePoll), ShutdownGrace: slowFactor * int(shutdownGrace/statePoll),
	}
}
