// Package fleet manages the hosts of an inventory. It connects to them, locks them, reads their
// facts, runs scripts, writes files and maintains each host's state file. Ordering steps and
// applying resources is the job of other packages.
//
// A Fleet owns one SSH connection per host. Fleet.Observe only reads. A host is written to only
// while its lock is held; see Fleet.Lock.
package fleet

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/helm"
	"github.com/kinstall/kinstall/provision/ssh"
)

// DefaultParallelism is the default number of hosts worked on concurrently.
const DefaultParallelism = 32

// DefaultConfirmTimeout is the default for Options.ConfirmTimeout.
const DefaultConfirmTimeout = time.Minute

// Options configure a Fleet. The default timeouts are multiplied by cluster.timeout_factor.
type Options struct {
	Parallelism int // DefaultParallelism if 0
	// ConfirmTimeout is how long a host waits for kinstall to confirm a change that may break SSH
	// access. Without a confirmation, the host rolls the change back. 0 selects
	// DefaultConfirmTimeout.
	ConfirmTimeout  time.Duration
	TrustOnFirstUse bool
	AskForHostKeys  bool // see ssh.Options
	// SSHConfig is the user's SSH configuration, or nil. The inventory's settings take precedence.
	SSHConfig *ssh.Config
	// Keyring asks for the passphrases of SSH keys. It is nil without a terminal.
	Keyring *ssh.Keyring
	// BecomePassword is for hosts where sudo requires a password.
	BecomePassword ssh.Password
	// LockTimeout is how long Lock waits for locks that another run holds. 0 means no wait.
	LockTimeout time.Duration
	// Standalone lets Lock succeed without locking a majority of the control-plane and etcd hosts.
	// It is set when the cluster is being decommissioned.
	Standalone bool
	// RetakeTimeout limits the attempts to reacquire a lock after a connection loss. 0 selects
	// DefaultRetakeTimeout.
	RetakeTimeout time.Duration
	// KeepAlive is the interval between SSH keepalives. See ssh.Options.
	KeepAlive time.Duration
	// Charts are the add-ons' charts, by add-on. Observe loads any chart that is missing here.
	Charts map[string]*helm.Chart
	// Deadlines limits the operations on a host.
	Deadlines Deadlines
	// Triage makes Observe find the failed hosts first, and avoid the queries that would wait for
	// them. The result lacks facts that an apply needs.
	Triage bool
	// OnPanic receives panics that can't be returned as errors.
	OnPanic panics.Handler
	// Log receives messages for the user, such as a host key trusted on first use, the holder of a
	// lock, or a slow host.
	Log func(string)
}

// Fleet is the hosts of an inventory and the connections to them.
type Fleet struct {
	Inventory   *inventory.Inventory
	Authorities Authorities
	Options     Options
	dialer      *ssh.Dialer

	// Machines maps host names to machines. It needs no mutex: only Observe adds entries, and it
	// does so before other code reads the map.
	Machines map[string]*Machine

	locks atomic.Pointer[lockSet] // nil while no locks are held

	waiting slowHostTracker
	parsing *semaphore.Weighted // limits concurrent parsing, which needs several times the output's size in memory
	answers atomic.Int64        // bytes that all hosts together have reserved from the sharedAnswerBytes pool

	mu      sync.Mutex
	release func() // releases the locks; nil if none were taken

	preferredAPI atomic.Value // the name of a host; see preferServingAPI
}

// Machine is one host, with its connection and its state.
type Machine struct {
	fleet *Fleet
	Host  inventory.Host

	lock hostLock

	dialling   *semaphore.Weighted // a mutex that is held while connecting to the host
	failure    error               // error of the last dial
	failedAt   time.Time
	client     atomic.Pointer[ssh.Client]
	lastTarget atomic.Pointer[ssh.Target] // the connection settings that last worked

	answersMu sync.Mutex
	answers   int64 // bytes that this host has reserved from the sharedAnswerBytes pool

	State StateKeeper

	// transcript is set only for a simulated host (see NewRehearsed). Commands are then recorded in
	// it and are not run.
	transcript *Transcript
}

// New returns the fleet of an inventory. It opens no connections.
func New(inv *inventory.Inventory, cas Authorities, options Options) *Fleet {
	options.Parallelism = cmp.Or(options.Parallelism, DefaultParallelism)
	factor := cluster.TimeoutFactor(inv.Cluster.TimeoutFactor)
	options.ConfirmTimeout = cmp.Or(options.ConfirmTimeout, factor.Times(DefaultConfirmTimeout))
	options.RetakeTimeout = cmp.Or(options.RetakeTimeout, factor.Times(DefaultRetakeTimeout))
	options.Deadlines.factor = factor
	options.Deadlines = options.Deadlines.withDefaults()
	if options.Log == nil {
		options.Log = func(string) {}
	}
	f := &Fleet{Inventory: inv, Authorities: cas, Options: options, Machines: map[string]*Machine{}, parsing: semaphore.NewWeighted(parallelParses)}
	var tcpTimeout time.Duration
	if options.Triage {
		tcpTimeout = factor.Times(outlierTimeout)
	}
	f.dialer = ssh.NewDialer(ssh.Options{
		TCPTimeout:      tcpTimeout,
		TrustOnFirstUse: options.TrustOnFirstUse,
		AskForHostKeys:  options.AskForHostKeys,
		OnPanic:         options.OnPanic,
		KeepAlive:       options.KeepAlive,
		BecomePassword:  options.BecomePassword,
		Keyring:         options.Keyring,
		OnTrust:         options.Log,
	})
	for _, host := range inv.Hosts {
		f.Machines[host.Name] = &Machine{fleet: f, Host: host, dialling: semaphore.NewWeighted(1)}
	}
	return f
}

// Close releases any remaining locks and closes all connections.
func (f *Fleet) Close() error {
	f.mu.Lock()
	release := f.release
	f.mu.Unlock()
	if release != nil {
		release()
	}
	var group panics.Group
	for _, m := range f.Machines {
		group.Go(func() error {
			if err := m.dialling.Acquire(context.Background(), 1); err != nil {
				return err
			}
			defer m.dialling.Release(1)
			if client := m.SSH(); client != nil {
				return client.Close()
			}
			return nil
		})
	}
	return errors.Join(group.Wait(), f.dialer.Close())
}

// Counts returns how many connections were made and scripts run so far.
func (f *Fleet) Counts() (connections, execs int) {
	counts := f.dialer.Counts()
	return int(counts.Connections), int(counts.Execs)
}

// HostsWith returns the names of the hosts with a role, in inventory order.
func (f *Fleet) HostsWith(role string) []string {
	var names []string
	for _, host := range f.Inventory.With(role) {
		names = append(names, host.Name)
	}
	return names
}
