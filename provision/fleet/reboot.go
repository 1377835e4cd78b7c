package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

const (
	// bootPause is the delay between attempts to connect to a host that is rebooting.
	bootPause = time.Second
	// defaultRebootTimeout allows for servers whose firmware tests take several minutes.
	defaultRebootTimeout = 15 * time.Minute
	// exitNoReboot is the exit code of the reboot script if systemd has refused the reboot.
	exitNoReboot = 90

	bootIDPath = "/proc/sys/kernel/random/boot_id"
)

// A Reboot describes how to reboot a host.
type Reboot struct {
	BootID string // the host reboots only while it has this boot ID
	// Stop is a script that runs just before the reboot, and Restart is a script that undoes it if
	// systemd refuses to reboot. They continue on the host even if kinstall is killed.
	Stop, Restart string
	Timeout       time.Duration // limits the wait for the host to come back; 0 selects the default
}

// NotBackError reports that a host could not be locked again after its reboot.
type NotBackError struct {
	Host  string
	After time.Duration
	Last  error // the result of the last attempt
}

func (e *NotBackError) Error() string {
	return fmt.Sprintf("%s did not come back within %s after its reboot: %s", e.Host, e.After, strings.TrimPrefix(e.Last.Error(), e.Host+": "))
}

// Hint tells the user what to do.
func (e *NotBackError) Hint() string {
	return "check the console of " + e.Host + ". When the host is up, run the same command again; it does not reboot the host twice. For slow machines, raise -reboot-timeout"
}

// expectedReboot is a reboot that Machine.Reboot is waiting for.
type expectedReboot struct {
	bootID string          // before the reboot
	wanted context.Context // canceled when Machine.Reboot returns
	result chan error      // receives nil when the new boot is locked, or the reason why it can't be
	last   atomic.Pointer[error]
}

// Reboot reboots the host, and waits until the host has a new boot ID and this run holds its lock
// again. If the host has not gone down because systemd refused, the error is an *ssh.ExitError.
//
// The lock file does not survive a reboot, so its token can't prove that no other run was active in
// the meantime. lockAfterReboot has the rules that replace this proof.
func (m *Machine) Reboot(ctx context.Context, r Reboot, report func(string)) error {
	f := m.fleet
	r.Timeout = cmp.Or(r.Timeout, f.Scaled(defaultRebootTimeout))
	lock, err := f.locked(ctx, m)
	set := f.locks.Load()
	if err != nil || set == nil {
		return errors.Join(err, f.MayChangeCluster())
	}
	ctx, cancel := context.WithCancel(ctx)
	expected := &expectedReboot{bootID: r.BootID, wanted: ctx, result: make(chan error, 1)}
	expected.note(errors.New("it still has the same boot ID"))
	set.setReboot(m.Host.Name, expected)
	defer func() {
		set.setReboot(m.Host.Name, nil)
		cancel()
	}()
	sent := make(chan error, 1)
	go func() { sent <- panics.Recover(func() error { return m.Script(ctx, "reboot", rebootScript(r)) }) }()

	var timeout <-chan time.Time
	down := lock.Lost()
	for booted := false; !booted || sent != nil; {
		select {
		case err := <-sent:
			// Any other error may only mean that the shutdown has ended the script.
			exit, exited := errors.AsType[*ssh.ExitError](err)
			if exited && exit.ExitCode == exitNoReboot || errors.As(err, new(*LockLostError)) || errors.As(err, new(*panics.Error)) || err != nil && set.checkMajority() != nil {
				return err
			}
			sent = nil
		case <-down:
			down = nil
		case err := <-expected.result:
			if err != nil {
				return &LockLostError{Host: m.Host.Name, Err: err}
			}
			booted = true
		case <-timeout:
			return &NotBackError{Host: m.Host.Name, After: r.Timeout, Last: *expected.last.Load()}
		case <-ctx.Done():
			return ctx.Err()
		}
		if timeout == nil {
			report("waiting for the host to come back")
			timeout = time.After(r.Timeout)
		}
	}
	// If the host is a bastion, other locks were released too. Their tokens must be verified before
	// the run changes anything else.
	f.dialer.RetryBastions()
	for _, name := range set.quorum {
		if _, err := f.locked(ctx, f.Machines[name]); errors.As(err, new(*LockLostError)) {
			return err
		}
	}
	return nil
}

func (r *expectedReboot) note(err error) { r.last.Store(&err) }

// rebootScript returns the script that reboots a host. It compares the boot ID first, because
// Machine.Change sends a script again if the host has no record of it, and a reboot deletes that
// record.
func rebootScript(r Reboot) string {
	return fmt.Sprintf(`[ "$(cat %s)" = %s ] || exit 0
(
:
%s) || true
if systemctl reboot || [ "$(systemctl is-system-running)" = stopping ]; then exit 0; fi
(
:
%s) || true
exit %d
`, bootIDPath, shell.Quote(r.BootID), r.Stop, r.Restart, exitNoReboot)
}

// setReboot registers the reboot of a host, or ends it if r is nil.
func (l *lockSet) setReboot(host string, r *expectedReboot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rebootEvents++; r == nil {
		delete(l.reboots, host)
	} else {
		l.reboots[host] = r
	}
}

// rebootState returns the expected reboot of a host or nil, whether any host is rebooting, and a
// number that changes whenever a reboot begins or ends.
func (l *lockSet) rebootState(host string) (own *expectedReboot, active bool, events int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reboots[host], len(l.reboots) > 0, l.rebootEvents
}

// regain reacquires a lock that was lost. It keeps trying while any host reboots, because the
// connection may lead through that host.
func (f *Fleet) regain(ctx context.Context, set *lockSet, m *Machine) (*ssh.Lock, error) {
	for {
		own, _, before := set.rebootState(m.Host.Name)
		if own != nil {
			if lock, err := f.lockAfterReboot(ctx, set, m, own); lock != nil || err != nil {
				return lock, err
			}
			continue
		}
		lock, err := f.retake(ctx, set.claim, m)
		_, active, after := set.rebootState(m.Host.Name)
		if err == nil || ctx.Err() != nil || errors.As(err, new(*ssh.TokenError)) || !active && before == after {
			return lock, err
		}
		f.dialer.RetryBastions()
	}
}

// bootScript prints the boot ID, and "used" if some run has locked the host in this boot. It fails
// while the repair at boot is pending, because that repair does nothing on a locked host.
var bootScript = fmt.Sprintf(`if [ -n "$(timeout 10 systemctl list-jobs --no-legend %s 2>/dev/null | grep -F .service)" ]; then echo 'it is still booting' >&2; exit 1; fi
echo "$(cat %s)"
if [ -e %s ]; then echo used; fi
`, plan.RepairUnit, bootIDPath, LockPath)

// lockAfterReboot locks a host that this run has told to reboot. It returns neither a lock nor an
// error if Machine.Reboot gives up first.
//
// If the other locks of this run rule out a majority for any other run, no other run can have
// changed anything. Another run can then hold this host's lock only briefly, until it finds one of
// the other locks, so lockAfterReboot tries again. Otherwise, as with a single control-plane node,
// this run must be the first to lock the host after the boot.
func (f *Fleet) lockAfterReboot(ctx context.Context, set *lockSet, m *Machine, r *expectedReboot) (*ssh.Lock, error) {
	for r.wanted.Err() == nil {
		exclusive := set.excludesOthersWithout(m.Host.Name)
		lock, booted, err := f.tryAfterReboot(ctx, set.claim, m, r.bootID, exclusive)
		lost := !exclusive && (errors.As(err, new(*ssh.TokenError)) || booted && errors.As(err, new(*ssh.LockedError)))
		if lost || err == nil && booted {
			select {
			case r.result <- err:
			default: // the lock was lost again before Machine.Reboot read the first result
			}
		}
		if lost || err == nil {
			return lock, err
		}
		r.note(err)
		select {
		case <-time.After(bootPause):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return nil, nil
}

// tryAfterReboot makes one attempt of lockAfterReboot, and reports whether the host has rebooted.
func (f *Fleet) tryAfterReboot(ctx context.Context, claim ssh.Claim, m *Machine, bootID string, exclusive bool) (_ *ssh.Lock, booted bool, _ error) {
	if err := f.dial(ctx, m, true); err != nil {
		return nil, false, err
	}
	ctx, cancel := ssh.WithTimeout(ctx, m.Host.Name, "lock", f.Options.Deadlines.Observe)
	defer cancel()
	client := m.SSH()
	result, err := client.Run(ctx, Command("read the boot ID", bootScript))
	found, used, _ := strings.Cut(strings.TrimSpace(string(result.Stdout)), "\n")
	switch {
	case err != nil:
		return nil, false, err
	case found == bootID:
		lock, err := client.Retake(ctx, LockPath, claim)
		return lock, false, err
	case used != "":
		// The token is unchanged if this run has locked the host already, and lost the connection.
		if lock, err := client.Retake(ctx, LockPath, claim); err == nil || !exclusive {
			return lock, true, err
		}
	}
	for {
		lock, err := client.Hold(ctx, LockPath, claim)
		if locked, ok := errors.AsType[*ssh.LockedError](err); !ok || !locked.Step { // Step means that the host's periodic repair is running
			return lock, true, err
		}
	}
}

// excludesOthersWithout reports whether this run, without the given host, locks so many
// control-plane and etcd hosts that no other run can lock a majority.
func (l *lockSet) excludesOthersWithout(host string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := 0
	for _, name := range l.quorum {
		if name != host && l.lost[name] == nil {
			held++
		}
	}
	return held > 0 && 2*held >= len(l.quorum)
}
