package software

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
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// packageManager serializes the calls to a host's apt or dnf.
type packageManager struct {
	busy       sync.Mutex
	outdated   []OutdatedPackage
	repository string // path on the host of the package repository from the air-gapped bundle, or ""; guarded by busy
}

// wantedPackage is a package that one step needs. The packages of several steps are installed in
// one apt or dnf call, and err receives the result for this package.
type wantedPackage struct {
	resource.Package
	task *step.Task
	err  error
}

func (p *wantedPackage) names() []string { return p.Names(p.task.Facts) }

// installation is the list of packages for one apt or dnf call. Several steps share one call,
// because each call takes seconds regardless of the number of packages.
type installation []*wantedPackage

func (ap *Appliers) managerOf(host string) *packageManager {
	stored, _ := ap.managers.LoadOrStore(host, &packageManager{})
	return stored.(*packageManager)
}

// Package installs a package, together with the other packages of its batch.
func (ap *Appliers) Package(ctx context.Context, t *step.Task, p resource.Package) (fact.Record, error) {
	wanted := &wantedPackage{Package: p, task: t}
	err := batch.Together(ctx, wanted, ap.install)
	return t.Change.Record, cmp.Or(err, wanted.err)
}

// install installs the packages. For each package that fails, it sets the package's err field.
func (ap *Appliers) install(ctx context.Context, wanted []*wantedPackage) error {
	m := ap.managerOf(wanted[0].task.Step.Host)
	m.busy.Lock()
	defer m.busy.Unlock()
	t := wanted[0].task
	started := !t.Machine.Rehearsed() && testSSHD(ctx, t) == nil
	err := ap.runInstallation(ctx, wanted)
	if started && ctx.Err() == nil {
		if err := ap.keepSSHD(ctx, t); err != nil {
			return err
		}
	}
	exit, ended := errors.AsType[*ssh.ExitError](err)
	if !ended {
		return err
	}
	for _, p := range wanted {
		for _, name := range p.names() {
			p.err = cmp.Or(p.err, packages.Explain(name, p.task.Label, exit))
		}
		if m.repository != "" {
			packages.BlameBundle(p.err)
		}
	}
	return nil
}

// runInstallation runs one call of the package manager.
func (ap *Appliers) runInstallation(ctx context.Context, i installation) error {
	t := i[0].task
	var names, links []string
	for _, p := range i {
		names = append(names, p.names()...)
		if p.Disables != "" {
			links = append(links, p.Disables)
		}
	}
	script, err := ap.fromBundle(ctx, t, ap.disablingIdle(i, packages.For(&t.Facts.Host).Install(names, links, ap.servicesNotToStart(t))))
	if err != nil {
		return err
	}
	return i.runScript(ctx, script)
}

// disablingIdle makes an installation script disable the unused services of its packages, however it
// exits. A later step may never run, and the next apply would take these services for the user's.
func (ap *Appliers) disablingIdle(i installation, install string) string {
	installs := func(input resource.Input) bool {
		return slices.ContainsFunc(i, func(p *wantedPackage) bool { return p.ID() == input.ID() })
	}
	var idle []string
	for _, item := range ap.Delta.Items {
		if unit, ok := item.Step.Resource.(resource.Unit); ok && item.Step.Host == i[0].task.Step.Host && slices.ContainsFunc(unit.Inputs, installs) {
			idle = append(idle, unit.Idle...)
		}
	}
	if len(idle) == 0 {
		return install
	}
	// The units don't exist after a failed installation. Each subshell has its own trap.
	disable := "systemctl disable --now --quiet -- " + shell.Join(idle...) + " 2>/dev/null || true"
	return fmt.Sprintf("(\ntrap %s EXIT\n(\n%s)\nexit\n)\n", shell.Quote(disable), install)
}

// runScript runs a script of package packages, and repeats it if the package manager was locked.
func (i installation) runScript(ctx context.Context, script string) error {
	t := i[0].task
	for {
		err := t.Machine.Script(ctx, t.Label, script)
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
	machine, label := i[0].task.Machine, i[0].task.Label
	holder := "another package manager process"
	for begin := time.Now(); ; {
		found, err := machine.Look(ctx, label, packages.LockHolder)
		if found = strings.TrimSpace(found); found != "" {
			holder = found
		}
		for _, p := range i {
			p.task.Report("waiting for " + holder)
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
func (ap *Appliers) servicesNotToStart(t *step.Task) []string {
	var units []string
	for _, item := range ap.Delta.Items {
		unit, ok := item.Step.Resource.(resource.Unit)
		if !ok || item.Step.Host != t.Step.Host {
			continue
		}
		packaged := slices.ContainsFunc(unit.Inputs, func(i resource.Input) bool { return i.ID().Kind() == resource.KindPackage })
		if found, err := ap.Facts(item.Step.Host).Unit(unit.Name); packaged && (err != nil || !found.Running()) {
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
