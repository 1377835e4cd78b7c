package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// ErrNoSuchMachine is wrapped by errors about a machine the lab doesn't have.
var ErrNoSuchMachine = errors.New("no such machine")

// find returns a machine's state, or an error that lists the existing machines.
func (l *Lab) find(machine string) (machineState, error) {
	if checkHostName(machine) == nil {
		state, err := l.machineState(machine)
		if err == nil || !errors.Is(err, fs.ErrNotExist) {
			return state, err
		}
	}
	names, err := l.machineNames()
	if err != nil {
		return machineState{}, err
	}
	have := "it has no machines: run lab up first"
	if len(names) > 0 {
		have = "it has " + strings.Join(names, ", ")
	}
	return machineState{}, fmt.Errorf("%w %q in lab %s (%s)", ErrNoSuchMachine, machine, l.name, have)
}

// The change method finds a machine and calls f with the machine's state. The lab's lock is held
// during the call.
func (l *Lab) change(ctx context.Context, verb, machine string, f func(machineState) error) error {
	if os.Geteuid() != 0 {
		return l.Supported()
	}
	if _, err := l.find(machine); err != nil {
		return err
	}
	unlock, err := l.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	state, err := l.find(machine)
	if err != nil {
		return err
	}
	if err := f(state); err != nil {
		return fmt.Errorf("%s %s: %w", verb, machine, err)
	}
	return nil
}

func (l *Lab) running(machine string) bool {
	p, err := readProcess(filepath.Join(l.machineDir(machine), "pid"))
	return err == nil && p.alive()
}

func (l *Lab) cutMark(machine string) string { return filepath.Join(l.machineDir(machine), "cut") }

func (l *Lab) isCut(machine string) bool {
	_, err := os.Stat(l.cutMark(machine))
	return err == nil
}

// Cut disconnects the machine from the network, so that eth0 loses its carrier. The machine stays
// disconnected across reboots, until Heal or Up.
func (l *Lab) Cut(ctx context.Context, machine string) error {
	return l.change(ctx, "cut", machine, func(machineState) error {
		if err := os.WriteFile(l.cutMark(machine), nil, 0o600); err != nil {
			return err
		}
		if !l.running(machine) {
			return nil
		}
		return l.setCable(ctx, machine, false)
	})
}

// Heal ends the machine's fault, and reconnects the machine to the network.
func (l *Lab) Heal(ctx context.Context, machine string) error {
	return l.change(ctx, "heal", machine, func(machineState) error { return l.heal(ctx, machine) })
}

func (l *Lab) heal(ctx context.Context, machine string) error {
	if err := l.endFault(ctx, machine); err != nil {
		return err
	}
	if err := os.Remove(l.cutMark(machine)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !l.running(machine) {
		return nil
	}
	return l.setCable(ctx, machine, true)
}

// Stop powers off the machine: all its processes are killed immediately, and its peers get no FIN or
// RST. The disk is kept.
func (l *Lab) Stop(ctx context.Context, machine string) error {
	return l.change(ctx, "stop", machine, func(machineState) error { return l.cutPower(ctx, machine) })
}

// Start boots a stopped machine with its existing disk. It waits for sshd, unless the machine is
// disconnected from the network. A running machine is unchanged.
func (l *Lab) Start(ctx context.Context, machine string) error {
	return l.change(ctx, "start", machine, func(machineState) error { return l.start(ctx, machine) })
}

// Reboot shuts the machine down cleanly and boots it with its existing disk.
func (l *Lab) Reboot(ctx context.Context, machine string) error {
	return l.change(ctx, "reboot", machine, func(machineState) error {
		l.shutDown(ctx, machine)
		if err := l.cutPower(ctx, machine); err != nil {
			return err
		}
		return l.start(ctx, machine)
	})
}

func (l *Lab) start(ctx context.Context, machine string) error {
	if l.running(machine) {
		return nil
	}
	var lab labState
	if err := readJSON(filepath.Join(l.dir(), "lab.json"), &lab); err != nil {
		return err
	}
	// The host may have rebooted since Up, and lost its settings and the lab's network.
	if err := l.prepareHost(ctx); err != nil {
		return err
	}
	if err := l.ensureNetwork(ctx, lab.Subnets, nil); err != nil {
		return err
	}
	release, err := kernelRelease()
	if err != nil {
		return err
	}
	modules, err := moduleDir(ctx, l.cache, release)
	if err != nil {
		return err
	}
	return l.boot(ctx, machine, lab.Subnets, modules)
}

// State is the power and network state of a machine.
type State string

// The states of a machine.
const (
	Running State = "running"
	Cut     State = "cut" // running, but disconnected from the network
	Stopped State = "stopped"
)

// Status is the state of one machine, as reported by [Lab.Status].
type Status struct {
	Machine
	State   State
	Uptime  time.Duration // since the latest boot, including a container's reboot from inside; 0 when stopped
	Console string        // path of the console log
	Fault   string        // the name of its current fault, or empty
}

// Status lists the lab's machines, sorted by name. It takes no lock, so it works while another
// command is running.
func (l *Lab) Status() ([]Status, error) {
	names, err := l.machineNames()
	if errors.Is(err, fs.ErrPermission) {
		return nil, l.Supported()
	}
	if err != nil {
		return nil, err
	}
	var all []Status
	for _, name := range names {
		state, err := l.machineState(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // the machine was removed in the meantime
		}
		if err != nil {
			return nil, err
		}
		s := Status{Machine: state.machine(), State: Stopped, Console: filepath.Join(l.machineDir(name), "console.log")}
		if l.running(name) {
			s.State, s.Fault = Running, l.faultOf(name)
			if l.isCut(name) {
				s.State = Cut
			}
			if booted, err := os.Stat(filepath.Join(l.machineDir(name), "booted")); err == nil {
				s.Uptime = time.Since(booted.ModTime())
			}
		}
		all = append(all, s)
	}
	return all, nil
}
