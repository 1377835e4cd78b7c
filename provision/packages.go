package provision

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/ssh"
)

// packageManager is the one of a host's distribution. It does one thing at a time,
// and takes seconds for that whatever it is: steps that want packages at the same
// time have them installed by one call.
type packageManager struct {
	busy       sync.Mutex
	repository string // where that of a bundle lies on the host, "" if it does not; under busy

	mu   sync.Mutex
	next *installation // what the next call is to install; nil for nothing yet
}

// installation is one call for the packages of several steps.
type installation struct {
	tasks    []*task
	packages []resource.Package
	names    [][]string // of each package, as the host's distribution has them
	ended    chan struct{}
	errs     []error // by package; valid when ended is closed
}

// batchTime is how long a call waits for steps that are begun at the same moment.
const batchTime = 50 * time.Millisecond

func applyPackage(ctx context.Context, t *task, p resource.Package) (fact.Record, error) {
	return t.item.Change.Record, t.machine.packages.install(ctx, t, p)
}

// install returns when the package is installed, by this call or by that of
// another step, or why it is not.
func (m *packageManager) install(ctx context.Context, t *task, p resource.Package) error {
	m.mu.Lock()
	i := m.next
	first := i == nil
	if first {
		i = &installation{ended: make(chan struct{})}
		m.next = i
	}
	own := len(i.packages)
	i.tasks, i.packages = append(i.tasks, t), append(i.packages, p)
	i.names = append(i.names, p.Names(t.facts()))
	m.mu.Unlock()
	if first {
		m.carryOut(ctx, i)
	}
	select {
	case <-i.ended:
		return i.errs[own]
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (m *packageManager) carryOut(ctx context.Context, i *installation) {
	time.Sleep(batchTime)
	m.busy.Lock()
	defer m.busy.Unlock()
	m.mu.Lock()
	m.next = nil // who comes from now on is of the next one
	i.errs = make([]error, len(i.packages))
	m.mu.Unlock()
	for n := range i.errs {
		i.errs[n] = errors.New("the installation ended early") // unless it comes to its end
	}
	defer close(i.ended)
	err := i.run(ctx)
	var exit *ssh.ExitError
	for n, names := range i.names {
		if i.errs[n] = err; !errors.As(err, &exit) {
			continue
		}
		for _, name := range names {
			if i.errs[n] = explainPackage(name, i.tasks[n].label(), exit); i.errs[n] != nil {
				break
			}
		}
		if e, ok := errors.AsType[*packageError](i.errs[n]); ok && e.sources && m.repository != "" {
			e.hint = "the bundle is the only source of packages: make it again for this inventory, with -packages-from a machine that is as up to date as the host"
		}
	}
}

// run installs the packages. While another program has a lock of the package manager, it
// waits, and says for whom.
func (i *installation) run(ctx context.Context) error {
	t := i.tasks[0]
	var links []string
	for _, p := range i.packages {
		if p.Disables != "" {
			links = append(links, p.Disables)
		}
	}
	names := slices.Concat(i.names...)
	script := aptScript(names, links, t.heldBack())
	if t.executor.dnf(t.item.Step.Host) {
		script = dnfScript(names)
	}
	script, err := t.fromBundle(ctx, script)
	if err != nil {
		return err
	}
	for {
		err := t.machine.script(ctx, t.label(), script)
		var exit *ssh.ExitError
		if !errors.As(err, &exit) || exit.ExitCode != exitBusy {
			return err
		}
		if err := i.awaitLocks(ctx); err != nil {
			return err
		}
	}
}

// locksAsked is how often it is looked who has the package manager's locks.
const locksAsked = time.Second

// awaitLocks returns when nobody has a lock of the package manager.
func (i *installation) awaitLocks(ctx context.Context) error {
	machine, label := i.tasks[0].machine, i.tasks[0].label()
	holder := "another program that installs packages"
	for begin := time.Now(); ; {
		found, err := machine.look(ctx, label, lockHolder)
		if found = strings.TrimSpace(found); found != "" {
			holder = found
		}
		for _, t := range i.tasks {
			t.report("waiting for " + holder)
		}
		select {
		case <-time.After(locksAsked):
		case <-ctx.Done():
			return &busyError{holder: holder, after: time.Since(begin), err: context.Cause(ctx)}
		}
		if found == "" || err != nil {
			return err
		}
	}
}

// heldBack are the services that a package would start as it is installed, and that are
// started by a step of the plan when their configuration is there. With one that runs
// already, its package does as it likes.
func (t *task) heldBack() []string {
	var units []string
	for _, item := range t.executor.delta.Items {
		unit, ok := item.Step.Resource.(resource.Unit)
		if !ok || item.Step.Host != t.item.Step.Host {
			continue
		}
		packaged := slices.ContainsFunc(unit.Inputs, func(i resource.Input) bool { return i.ID().Kind() == resource.KindPackage })
		if found, err := t.executor.facts(item.Step.Host).Unit(unit.Name); packaged && (err != nil || !found.Running()) {
			units = append(units, unit.Name)
		}
		units = append(units, unit.Idle...)
	}
	return units
}

// exitBusy is the exit code by which aptScript and dnfScript say that somebody else has a lock.
const exitBusy = 75

// lockHolder prints who has a lock of the package manager: "apt-get (PID 812,
// apt-daily.service)". dnf writes down who has its own.
const lockHolder = `holds() { # PID
	name='a program'
	read -r name 2>/dev/null <"/proc/$1/comm" || true
	unit=$(sed -n 's,.*/\([^/]*[.]service\).*,\1,p' "/proc/$1/cgroup" 2>/dev/null | head -n 1)
	echo "$name (PID $1${unit:+, $unit})"
	exit 0
}
for file in /var/lib/dpkg/lock-frontend /var/lib/dpkg/lock /var/lib/apt/lists/lock /var/cache/apt/archives/lock; do
	inode=$(stat -c %i "$file" 2>/dev/null) || continue
	while read -r _ kind _ _ pid at _; do
		case $kind/$at in POSIX/*":$inode") holds "$pid" ;; esac
	done </proc/locks
done
for file in /var/cache/dnf/metadata_lock.pid /var/cache/dnf/download_lock.pid /var/lib/dnf/rpmdb_lock.pid; do
	pid=$(cat "$file" 2>/dev/null) || continue
	if [ -n "$pid" ] && [ -d "/proc/$pid" ]; then holds "$pid"; fi
done
`
