// Package fleet is the hosts of an inventory: it connects to them, holds their locks, observes
// them, runs scripts and writes files there, and keeps each host's state. It knows nothing of
// the order of steps, nor how a kind of resource is carried out.
//
// A Fleet owns the SSH connections, one a host, and closes them. Observe changes nothing.
// Nothing is written to a host whose lock is not held, see Fleet.Lock.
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
	"github.com/kinstall/kinstall/provision/ssh"
)

// DefaultParallelism is how many hosts are worked on at a time.
const DefaultParallelism = 32

// DefaultConfirmTimeout is how long a host waits to be reached again after a revertible step.
const DefaultConfirmTimeout = time.Minute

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
	Inventory   *inventory.Inventory
	Authorities Authorities
	Options     Options
	dialer      *ssh.Dialer

	Machines map[string]*Machine // by host; only Observe adds to the map, before anything uses what it adds

	locks atomic.Pointer[lockSet] // nil while none are held

	waiting waiting
	parsing *semaphore.Weighted // answers take several times their size meanwhile
	answers atomic.Int64        // bytes taken of commonAnswers

	mu      sync.Mutex
	release func() // of the locks; nil if there were none
}

// Machine is one host: its connection and what is remembered there.
type Machine struct {
	fleet *Fleet
	Host  inventory.Host

	lock hostLock

	dialling *semaphore.Weighted // of 1, held while dialling
	failure  error               // of the last dial
	failedAt time.Time
	client   atomic.Pointer[ssh.Client]
	way      atomic.Pointer[ssh.Target] // by which it was reached last

	answersMu sync.Mutex
	answers   int64 // bytes taken of commonAnswers

	State StateKeeper

	// transcript takes what would be run on the host, see NewRehearsed; nil on a real one.
	transcript *Transcript
}

// New returns the fleet of an inventory; nothing is dialled yet.
func New(inv *inventory.Inventory, authorities Authorities, options Options) *Fleet {
	options.Parallelism = cmp.Or(options.Parallelism, DefaultParallelism)
	options.ConfirmTimeout = cmp.Or(options.ConfirmTimeout, DefaultConfirmTimeout)
	options.RetakeTimeout = cmp.Or(options.RetakeTimeout, DefaultRetakeTimeout)
	options.Deadlines = options.Deadlines.withDefaults()
	if options.Log == nil {
		options.Log = func(string) {}
	}
	f := &Fleet{Inventory: inv, Authorities: authorities, Options: options, Machines: map[string]*Machine{}, parsing: semaphore.NewWeighted(mostParsed)}
	f.dialer = ssh.NewDialer(ssh.Options{
		TrustOnFirstUse: options.TrustOnFirstUse,
		OnPanic:         options.OnPanic,
		KeepAlive:       options.KeepAlive,
		BecomePassword:  options.BecomePassword,
		OnTrust:         options.Log,
	})
	for _, host := range inv.Hosts {
		f.Machines[host.Name] = &Machine{fleet: f, Host: host, dialling: semaphore.NewWeighted(1)}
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

// HostsWith names the hosts of a role, in the inventory's order.
func (f *Fleet) HostsWith(role string) []string {
	var names []string
	for _, host := range f.Inventory.With(role) {
		names = append(names, host.Name)
	}
	return names
}
