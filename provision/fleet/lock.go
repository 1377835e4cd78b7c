package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/confirm"
	"github.com/kinstall/kinstall/provision/ssh"
)

// LockPath is the file on each host that kinstall locks with flock(2) while it changes the host.
// The file is on a tmpfs, so a reboot removes it.
const LockPath = "/run/kinstall.lock"

const (
	// lockPause is the minimum delay between attempts to take busy locks. Random jitter can double
	// it.
	lockPause = 500 * time.Millisecond
	// waitingInterval is the time between messages that name a lock's holder.
	waitingInterval = 5 * time.Second
)

// NoMajorityError reports that too few control-plane and etcd hosts could be locked to rule out a
// concurrent kinstall.
type NoMajorityError struct {
	Locked int
	Failed map[string]error // by host: why it could not be locked
	Of     int
}

func (e *NoMajorityError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "only %d of %d control-plane and etcd hosts could be locked; %s needed to rule out a concurrent kinstall run", e.Locked, e.Of, english.Agree(e.Of/2+1, "is", "are"))
	for _, host := range slices.Sorted(maps.Keys(e.Failed)) {
		fmt.Fprintf(&b, "\n%s: %s", host, strings.TrimPrefix(e.Failed[host].Error(), host+": "))
	}
	return b.String()
}

// Hint returns the advice for each host, or general advice if there is none.
func (e *NoMajorityError) Hint() string {
	var hints []string
	for _, host := range slices.Sorted(maps.Keys(e.Failed)) {
		if hint := ssh.Hint(e.Failed[host]); hint != "" {
			hints = append(hints, host+": "+hint)
		}
	}
	if len(hints) == 0 {
		return "make these hosts reachable first: without a majority, another apply could change the cluster at the same time"
	}
	return strings.Join(hints, "\n")
}

// ErrNotLocked is returned for a write to a host that was not locked.
var ErrNotLocked = errors.New("the lock is not held, so nothing can be written")

// lockSet holds the locks that Fleet.Lock took.
type lockSet struct {
	claim  ssh.Claim
	quorum []string // the control-plane and etcd hosts

	keeping    context.Context // canceled when the locks are released
	heartbeats sync.WaitGroup
	names      []string // hosts that were locked or failed to lock

	mu    sync.Mutex
	lost  map[string]*LockLostError
	first *LockLostError
	ends  []context.CancelCauseFunc // called when the first lock is lost

	reboots      map[string]*expectedReboot // by host
	rebootEvents int                        // counts the changes of that map
}

// Lock locks hosts, so that only one kinstall run at a time changes them. In addition to the given
// hosts, it always locks all control-plane and etcd hosts. Two runs that target different hosts
// would otherwise change the same cluster at the same time.
//
// If another run holds a lock, Lock retries for Options.LockTimeout. It then releases all locks and
// returns a *ssh.LockedError.
//
// An unreachable host can't be locked. In that case:
//
//   - A majority of the control-plane and etcd hosts must still be locked, because
//     two runs can't both hold a majority. Otherwise Lock releases all locks and
//     returns a *NoMajorityError.
//   - The host is never written to. Observe reports it as unreachable, even if
//     it has come back.
//
// If a killed run left changes that are waiting for automatic rollback, Lock confirms them; see
// confirm.Settle.
//
// The host's kernel releases the lock when the SSH connection ends for any reason. The fleet then
// tries to reconnect for Options.RetakeTimeout, and reacquires the lock if no other run held it in
// between. If that fails, the Executor starts no more steps and nothing more is written to the
// host.
func (f *Fleet) Lock(ctx context.Context, hosts []string, description string) (release func(), err error) {
	defer f.logSlowHosts()()
	none := func() {}
	quorum := f.quorum()
	names := slices.Clone(quorum)
	for _, host := range hosts {
		if !slices.Contains(names, host) {
			names = append(names, host)
		}
	}
	claim := ssh.Claim{Holder: description, Token: ssh.NewToken(), Find: confirm.Unfinished}
	if name, err := os.Hostname(); err == nil {
		claim.Holder = fmt.Sprintf("%s by %s on %s, pid %d", description, currentUser(), name, os.Getpid())
	}
	taken, failed, err := f.takeLocksInTime(ctx, names, claim)
	if err != nil {
		return none, err
	}
	set := &lockSet{claim: claim, quorum: quorum, lost: map[string]*LockLostError{}, reboots: map[string]*expectedReboot{}}
	missing := map[string]error{}
	for _, host := range quorum {
		if err := failed[host]; err != nil {
			missing[host] = err
			set.lost[host] = &LockLostError{Host: host, Err: err}
		}
	}
	if len(quorum) > 0 && 2*(len(quorum)-len(missing)) <= len(quorum) {
		releaseAll(taken)
		return none, &NoMajorityError{Locked: len(quorum) - len(missing), Of: len(quorum), Failed: missing}
	}
	for _, host := range quorum {
		if err := failed[host]; err != nil && !slices.Contains(hosts, host) {
			f.Options.Log(fmt.Sprintf("%s can't be locked and will not be changed; enough other hosts are locked: %s", host, strings.TrimPrefix(err.Error(), host+": ")))
		}
	}

	// The locks outlive ctx, because running steps finish after it is canceled.
	var stop context.CancelFunc
	set.keeping, stop = context.WithCancel(context.WithoutCancel(ctx))
	set.hold(f, names, taken, failed)
	f.locks.Store(set)
	release = sync.OnceFunc(func() {
		f.locks.Store(nil)
		stop()
		set.heartbeats.Wait()
		held := map[string]*ssh.Lock{}
		for _, name := range set.names {
			l := &f.Machines[name].lock
			l.mu.Lock()
			if l.held != nil {
				held[name] = l.held
			}
			l.mu.Unlock()
			l.set(nil, nil)
		}
		releaseAll(held)
	})
	f.mu.Lock()
	f.release = release
	f.mu.Unlock()
	if err := f.confirmLeftovers(ctx, taken); err != nil {
		release()
		return none, err
	}
	return release, nil
}

// confirmLeftovers confirms the changes that killed runs left unconfirmed, which cancels their
// automatic rollback. Call it only when all locks are held. Until then, the changes may belong to
// another apply that has lost one lock but is still running.
func (f *Fleet) confirmLeftovers(ctx context.Context, taken map[string]*ssh.Lock) error {
	group, ctx := panics.WithContext(ctx)
	group.SetLimit(f.Options.Parallelism)
	for name, lock := range taken {
		if lock.Found() {
			group.Go(func() error {
				return f.Machines[name].Script(ctx, "confirm the changes of an earlier run", confirm.Settle())
			})
		}
	}
	return group.Wait()
}

// The method "hold" records each host's lock or lock error, and starts keeping the locks alive.
func (l *lockSet) hold(f *Fleet, names []string, taken map[string]*ssh.Lock, failed map[string]error) {
	l.names = append(l.names, names...)
	for _, name := range names {
		m := f.Machines[name]
		m.lock.set(taken[name], failed[name])
		if lock := taken[name]; lock != nil {
			l.heartbeats.Go(func() { f.Options.OnPanic.Guard(func() { f.keepLock(l.keeping, l, m, lock) }) })
		}
	}
}

// The method quorum returns the control-plane and etcd hosts in inventory order, or nil if
// Options.Standalone is set.
func (f *Fleet) quorum() []string {
	if f.Options.Standalone {
		return nil
	}
	var names []string
	for _, host := range f.Inventory.Hosts {
		if host.Has(inventory.RoleMaster) || host.Has(inventory.RoleEtcd) {
			names = append(names, host.Name)
		}
	}
	return names
}

// takeLocksInTime calls takeLocks, and retries for Options.LockTimeout while another run holds a
// lock.
func (f *Fleet) takeLocksInTime(ctx context.Context, names []string, claim ssh.Claim) (map[string]*ssh.Lock, map[string]error, error) {
	var deadline, said time.Time
	for {
		taken, failed, err := f.takeLocks(ctx, names, claim)
		var locked *ssh.LockedError
		if !errors.As(err, &locked) {
			return taken, failed, err
		}
		if deadline.IsZero() {
			// Start the timeout after the first attempt, so that the time to connect does not
			// count.
			deadline = time.Now().Add(f.Options.LockTimeout)
		}
		left := time.Until(deadline)
		if left <= 0 {
			return taken, failed, err
		}
		if time.Since(said) >= waitingInterval {
			said = time.Now()
			f.Options.Log(fmt.Sprintf("Waiting up to %s: %v", left.Round(time.Second), locked))
		}
		select {
		case <-time.After(min(left, lockPause+rand.N(lockPause))):
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// takeLocks tries each lock once. It returns the acquired locks and the errors, both by host. If
// another run holds a lock, takeLocks releases all locks that it took.
func (f *Fleet) takeLocks(ctx context.Context, names []string, claim ssh.Claim) (taken map[string]*ssh.Lock, failed map[string]error, err error) {
	var mu sync.Mutex
	taken, failed = map[string]*ssh.Lock{}, map[string]error{}
	each := func(names []string, do func(ctx context.Context, m *Machine) (*ssh.Lock, error)) error {
		group, ctx := panics.WithContext(ctx)
		group.SetLimit(f.Options.Parallelism)
		for _, name := range names {
			group.Go(func() error {
				lock, err := do(ctx, f.Machines[name])
				mu.Lock()
				defer mu.Unlock()
				var locked *ssh.LockedError
				switch {
				case errors.As(err, &locked), errors.As(err, new(*panics.Error)):
					return err
				case err != nil:
					failed[name] = err
				case lock != nil:
					taken[name] = lock
				}
				return nil
			})
		}
		return group.Wait()
	}
	dial := func(ctx context.Context, m *Machine) (*ssh.Lock, error) { return nil, f.dial(ctx, m, false) }
	hold := func(ctx context.Context, m *Machine) (*ssh.Lock, error) {
		mu.Lock()
		unreachable := failed[m.Host.Name]
		mu.Unlock()
		if unreachable != nil {
			return nil, unreachable
		}
		defer f.waiting.begin(m.Host.Name, "locking")()
		ctx, cancel := ssh.WithTimeout(ctx, m.Host.Name, "lock", f.Options.Deadlines.Lock)
		defer cancel()
		return m.SSH().Hold(ctx, LockPath, claim)
	}
	err = each(names, dial)
	// Take one lock first, in a fixed order, and only then take the remaining locks in parallel. If
	// two runs start at the same time, the winner of the first lock gets all locks, so the runs
	// don't block each other.
	left := names
	for err == nil && len(left) > 0 && len(taken) == 0 {
		err = each(left[:1], hold)
		left = left[1:]
	}
	if err == nil {
		err = each(left, hold)
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		releaseAll(taken)
		return nil, nil, err
	}
	return taken, failed, nil
}

func releaseAll(locks map[string]*ssh.Lock) {
	var group panics.Group
	for _, lock := range locks {
		group.Go(func() error { lock.Release(); return nil })
	}
	_ = group.Wait()
}

func currentUser() string {
	for _, name := range []string{"SUDO_USER", "USER", "LOGNAME"} {
		if login := os.Getenv(name); login != "" {
			return login
		}
	}
	if account, err := user.LookupId(strconv.Itoa(os.Getuid())); err == nil {
		return account.Username
	}
	return fmt.Sprintf("uid %d", os.Getuid())
}
