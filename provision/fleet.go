// Package provision gets a plan carried out: it observes hosts, executes a
// delta's graph, holds the lock and keeps each host's state. It is the only
// package that changes anything.
//
// Contract: Fleet owns the SSH connections, one a host, and closes them.
// Observe changes nothing on a host. Nothing is written to a host whose lock is
// not held, see Fleet.Lock. Executor.Apply carries out a Delta and
// nothing else; before it overwrites a file it checks that the file is still
// what the delta was computed from. How a kind of resource is carried out
// stands in one table, in appliers.go.
package provision

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/ssh"
)

// DefaultParallelism is how many hosts are worked on at a time.
const DefaultParallelism = 32

// Options configure a Fleet.
type Options struct {
	Parallelism int // DefaultParallelism if 0
	// ConfirmTimeout is how long a host waits to be reached over a new connection
	// after a step that may cut it off; DefaultConfirmTimeout if 0.
	ConfirmTimeout  time.Duration
	TrustOnFirstUse bool
	// SSHConfig is the operator's own configuration of ssh, nil for none; it counts where
	// the inventory says nothing.
	SSHConfig *ssh.Config
	// BecomePassword is for sudo on hosts where it wants one.
	BecomePassword ssh.Password
	// LockTimeout is how long Lock waits for locks that somebody else holds; 0:
	// not at all.
	LockTimeout time.Duration
	// Standalone says that each host is for itself, so that Lock needs no majority of masters
	// and members of etcd: their cluster goes.
	Standalone bool
	// RetakeTimeout bounds the attempts to take a lock back that was lost with its
	// connection; DefaultRetakeTimeout if 0.
	RetakeTimeout time.Duration
	// KeepAlive is the pause between two signs of life over a connection, as
	// ssh.Options has it.
	KeepAlive time.Duration
	// Deadlines bound what is done on a host.
	Deadlines Deadlines
	// OnPanic is told of a panic that no error can tell of.
	OnPanic panics.Handler
	// Log is told what a user should read: a key trusted on first use, who holds a
	// lock that is waited for, which host is slow.
	Log func(string)
}

// Fleet is the hosts of an inventory and the connections to them.
type Fleet struct {
	inventory   *inventory.Inventory
	authorities Authorities
	options     Options
	dialer      *ssh.Dialer

	machines map[string]*machine // by host; only Observe adds to the map, before anything uses what it adds

	locks atomic.Pointer[lockSet] // nil while none are held

	waiting waiting
	parsing *semaphore.Weighted // answers take several times their size meanwhile
	answers atomic.Int64        // bytes taken of commonAnswers

	mu      sync.Mutex
	release func() // of the locks; nil if there were none
}

// machine is one host: its connection and what is remembered there.
type machine struct {
	fleet *Fleet
	host  inventory.Host

	lock hostLock

	dialling *semaphore.Weighted // of 1, held while dialling
	failure  error               // of the last dial
	failedAt time.Time
	client   atomic.Pointer[ssh.Client]
	way      atomic.Pointer[ssh.Target] // by which it was reached last

	answersMu sync.Mutex
	answers   int64 // bytes taken of commonAnswers

	state    stateKeeper
	packages packageManager

	noting sync.Mutex
	noted  *plan.Delta // of which it was noted what was there before, see noteOriginals

	// transcript takes what would be run on the host, see Rehearsal; nil on a real one.
	transcript *transcript
}

// NewFleet returns the fleet of an inventory; nothing is dialled yet.
func NewFleet(inv *inventory.Inventory, authorities Authorities, options Options) *Fleet {
	options.Parallelism = cmp.Or(options.Parallelism, DefaultParallelism)
	options.ConfirmTimeout = cmp.Or(options.ConfirmTimeout, DefaultConfirmTimeout)
	options.RetakeTimeout = cmp.Or(options.RetakeTimeout, DefaultRetakeTimeout)
	options.Deadlines = options.Deadlines.withDefaults()
	if options.Log == nil {
		options.Log = func(string) {}
	}
	f := &Fleet{inventory: inv, authorities: authorities, options: options, machines: map[string]*machine{}, parsing: semaphore.NewWeighted(mostParsed)}
	f.dialer = ssh.NewDialer(ssh.Options{
		TrustOnFirstUse: options.TrustOnFirstUse,
		OnPanic:         options.OnPanic,
		KeepAlive:       options.KeepAlive,
		BecomePassword:  options.BecomePassword,
		OnTrust:         options.Log,
	})
	for _, host := range inv.Hosts {
		f.machines[host.Name] = &machine{fleet: f, host: host, dialling: semaphore.NewWeighted(1)}
	}
	return f
}

// Close gives back the locks that are still held, and ends all connections.
func (f *Fleet) Close() error {
	f.mu.Lock()
	release := f.release
	f.mu.Unlock()
	if release != nil {
		release()
	}
	var group panics.Group
	for _, m := range f.machines {
		group.Go(func() error {
			if err := m.dialling.Acquire(context.Background(), 1); err != nil {
				return err
			}
			defer m.dialling.Release(1)
			if client := m.ssh(); client != nil {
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

// hostsWith names the hosts of a role, in the inventory's order.
func (f *Fleet) hostsWith(role string) []string {
	var names []string
	for _, host := range f.inventory.With(role) {
		names = append(names, host.Name)
	}
	return names
}
