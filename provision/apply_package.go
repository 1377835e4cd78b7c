package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/batch"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/ssh"
)

// packageManager serializes the calls to a host's apt or dnf.
type packageManager struct {
	busy       sync.Mutex
	repository string // path on the host of the package repository from the air-gapped bundle, or ""; guarded by busy
}

// wantedPackage is a package that one step needs. The packages of several steps are installed in
// one apt or dnf call, and err receives the result for this package.
type wantedPackage struct {
	resource.Package
	task *task
	err  error
}

func (p *wantedPackage) names() []string { return p.Names(p.task.facts()) }

// installation is the list of packages for one apt or dnf call. Several steps share one call,
// because each call takes seconds regardless of the number of packages.
type installation []*wantedPackage

func applyPackage(ctx context.Context, t *task, p resource.Package) (fact.Record, error) {
	wanted := &wantedPackage{Package: p, task: t}
	err := batch.Together(ctx, wanted, t.executor.work(t.item.Step.Host).packages.install)
	return t.item.Change.Record, cmp.Or(err, wanted.err)
}

// install installs the packages. For each package that fails, it sets the package's err field.
func (m *packageManager) install(ctx context.Context, wanted []*wantedPackage) error {
	m.busy.Lock()
	defer m.busy.Unlock()
	err := installation(wanted).run(ctx)
	exit, ended := errors.AsType[*ssh.ExitError](err)
	if !ended {
		return err
	}
	for _, p := range wanted {
		for _, name := range p.names() {
			p.err = cmp.Or(p.err, packages.Explain(name, p.task.label(), exit))
		}
		if m.repository != "" {
			packages.BlameBundle(p.err)
		}
	}
	return nil
}

// run installs the packages. While another program holds a package manager lock, this method waits
// and reports which program holds the lock.
func (i installation) run(ctx context.Context) error {
	t := i[0].task
	var names, links []string
	for _, p := range i {
		names = append(names, p.names()...)
		if p.Disables != "" {
			links = append(links, p.Disables)
		}
	}
	script := packages.APTScript(names, links, t.servicesNotToStart())
	if t.executor.usesDNF(t.item.Step.Host) {
		script = packages.DNFScript(names)
	}
	script, err := t.fromBundle(ctx, script)
	if err != nil {
		return err
	}
	return i.runScript(ctx, script)
}

// runScript runs a script of package packages, and repeats it if the package manager was locked.
func (i installation) runScript(ctx context.Context, script string) error {
	t := i[0].task
	for {
		err := t.machine.Script(ctx, t.label(), script)
		var exit *ssh.ExitError
		if !errors.As(err, &exit) || exit.ExitCode != packages.ExitBusy {
			return err
		}
		if err := i.awaitLocks(ctx); err != nil {
			return err
		}
	}
}

// lockPollInterval is the polling interval for the package manager's locks.
const lockPollInterval = time.Second

// awaitLocks waits until no process holds a package manager lock.
func (i installation) awaitLocks(ctx context.Context) error {
	machine, label := i[0].task.machine, i[0].task.label()
	holder := "another package manager process"
	for begin := time.Now(); ; {
		found, err := machine.Look(ctx, label, packages.LockHolder)
		if found = strings.TrimSpace(found); found != "" {
			holder = found
		}
		for _, p := range i {
			p.task.report("waiting for " + holder)
		}
		select {
		case <-time.After(lockPollInterval):
		case <-ctx.Done():
			return &busyError{holder: holder, after: time.Since(begin), err: context.Cause(ctx)}
		}
		if found == "" || err != nil {
			return err
		}
	}
}

// servicesNotToStart returns the services that must not start when their package is installed. A
// later step starts them after they are configured. A service that is already running is not
// included, so its package may restart it.
func (t *task) servicesNotToStart() []string {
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

// busyError reports that the package manager was locked until the step timed out.
type busyError struct {
	holder string
	after  time.Duration
	err    error
}

func (e *busyError) Error() string {
	return fmt.Sprintf("the package manager was locked for %s by %s", e.after.Round(time.Second), e.holder)
}

func (e *busyError) Unwrap() error { return e.err }

// Hint tells the user what to do.
func (e *busyError) Hint() string {
	return "apply again when that process has finished, or increase -step-timeout; if the process hangs, stop it on the host"
}
