package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A Fault is a partial failure of a machine. It is staged from outside the machine, so it does not
// depend on the program that installed the cluster.
type Fault struct {
	Name, Description string
	effect            effect
}

// An effect begins and ends a fault. end must also work if begin failed or was interrupted.
type effect struct {
	begin, end func(context.Context, *Lab, machineState) error
}

// Faults lists the faults that [Lab.Inject] can stage.
func Faults() []Fault {
	return []Fault{
		{"isolated-etcd", "etcd can't reach its peers, but its clients reach it", dropPackets(etcdPeerPackets)},
		{"hung-disk", "etcd's fdatasync calls don't return", delaySync(24 * time.Hour)},
		{"slow-disk", "each fdatasync call of etcd takes 500 ms", delaySync(500 * time.Millisecond)},
		{"frozen-etcd", "etcd is stopped with SIGSTOP", stopProcess("etcd")},
		{"one-way-partition", "packets from other etcd and control-plane hosts are dropped", dropPackets(controlPlanePackets)},
		{"frozen-apiserver", "the API server is stopped with SIGSTOP", stopProcess("kube-apiserver")},
		{"silent-machine", "all packets are dropped, but the link stays up", dropPackets(allPackets)},
		{"flapping-link", "the link is down for 10 s and up for 10 s, repeatedly", effect{flap, endHelper}},
		{"slow-cpu", "the machine gets 20 % of one processor", limitCPU(20)},
		{"starved-cpu", "the machine gets 2 % of one processor", limitCPU(2)},
		{"frozen-machine", "no process runs, but the kernel acknowledges packets", effect{
			setCgroup("cgroup.freeze", "1", "freezer.state", "FROZEN"),
			setCgroup("cgroup.freeze", "0", "freezer.state", "THAWED"),
		}},
	}
}

func findFault(name string) (Fault, error) {
	var names []string
	for _, f := range Faults() {
		if f.Name == name {
			return f, nil
		}
		names = append(names, f.Name)
	}
	return Fault{}, fmt.Errorf("no fault %q; the faults are %s", name, strings.Join(names, ", "))
}

// Inject stages one of the [Faults] on a running container. A machine has one fault at a time. The
// fault lasts until Heal, Up, Stop or Reboot. A fault of a process also ends with that process.
func (l *Lab) Inject(ctx context.Context, fault, machine string) error {
	f, err := findFault(fault)
	if err != nil {
		return err
	}
	return l.change(ctx, "stage "+fault+" on", machine, func(m machineState) error {
		switch current := l.faultOf(machine); {
		case m.machine().vm() != nil:
			return errors.New("it is a virtual machine, and faults need a container")
		case !l.running(machine) || l.isCut(machine):
			return errors.New("it is stopped or disconnected; run lab start or lab heal first")
		case current != "":
			return fmt.Errorf("it already has the fault %s; run lab heal first", current)
		}
		if err := installPrograms(ctx, []string{"fault"}, l.progress); err != nil {
			return err
		}
		if err := writeFile(l.faultMark(machine), []byte(fault), 0o600); err != nil {
			return err
		}
		if err := f.effect.begin(ctx, l, m); err != nil {
			return errors.Join(err, l.endFault(context.WithoutCancel(ctx), machine))
		}
		return nil
	})
}

func (l *Lab) faultMark(machine string) string { return filepath.Join(l.machineDir(machine), "fault") }

// faultOf returns the name of the machine's fault, or "".
func (l *Lab) faultOf(machine string) string {
	name, _ := os.ReadFile(l.faultMark(machine))
	return string(name)
}

// endFault ends the machine's fault, if it has one. A flapping link may be left down.
func (l *Lab) endFault(ctx context.Context, machine string) error {
	name := l.faultOf(machine)
	if name == "" {
		return nil
	}
	f, err := findFault(name)
	if err != nil {
		return err
	}
	m, err := l.machineState(machine)
	if err != nil {
		return err
	}
	if err := f.effect.end(ctx, l, m); err != nil {
		return err
	}
	return os.Remove(l.faultMark(machine))
}

// process finds a process of the machine by the name of its program.
func (s machineState) process(program string) (process, error) {
	// Every hierarchy lists all processes, so one is enough.
	for _, pid := range cgroupPIDs(s.Cgroups[:min(1, len(s.Cgroups))]) {
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) == program+"\n" {
			_, start, err := procStat(pid)
			return process{pid, start}, err
		}
	}
	return process{}, fmt.Errorf("%s is not running on %s", program, s.Name)
}

func (s machineState) runs(program string) bool {
	_, err := s.process(program)
	return err == nil
}

func stopProcess(program string) effect {
	return effect{
		func(_ context.Context, _ *Lab, m machineState) error {
			p, err := m.process(program)
			if err != nil {
				return err
			}
			return p.signal(syscall.SIGSTOP)
		},
		func(_ context.Context, _ *Lab, m machineState) error {
			if p, err := m.process(program); err == nil {
				return p.signal(syscall.SIGCONT)
			}
			return nil
		},
	}
}

// dropPackets drops packets at the machine's port of the bridge. A rule inside the machine would
// be visible there, and would return an error to the sender. selected returns nftables expressions
// for the packets that the machine sends and receives.
func dropPackets(selected func(*Lab, machineState) (sent, received []string, err error)) effect {
	nft := func(ctx context.Context, l *Lab, m machineState, script string) error {
		script = strings.ReplaceAll("add table bridge fault-PORT\n"+script, "PORT", kernelName(l.name, m.Name))
		_, err := run(ctx, script, "nsenter", "--net="+namespacePath(l.namespace()), "nft", "-f", "-")
		return err
	}
	return effect{
		func(ctx context.Context, l *Lab, m machineState) error {
			sent, received, err := selected(l, m)
			if err != nil {
				return err
			}
			script := "add chain bridge fault-PORT sent { type filter hook prerouting priority -200; }\n" +
				"add chain bridge fault-PORT received { type filter hook postrouting priority -200; }\n"
			for _, packets := range sent {
				script += `add rule bridge fault-PORT sent iifname "PORT" ` + packets + " drop\n"
			}
			for _, packets := range received {
				script += `add rule bridge fault-PORT received oifname "PORT" ` + packets + " drop\n"
			}
			return nft(ctx, l, m, script)
		},
		func(ctx context.Context, l *Lab, m machineState) error {
			if !namespaceExists(l.namespace()) { // the host has rebooted
				return nil
			}
			return nft(ctx, l, m, "delete table bridge fault-PORT\n")
		},
	}
}

func allPackets(*Lab, machineState) (sent, received []string, err error) {
	return []string{""}, []string{""}, nil
}

func etcdPeerPackets(_ *Lab, m machineState) (sent, received []string, err error) {
	_, err = m.process("etcd")
	ports := []string{"tcp sport 2380", "tcp dport 2380"}
	return ports, ports, err
}

func controlPlanePackets(l *Lab, m machineState) (sent, received []string, err error) {
	names, err := l.machineNames()
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		other, err := l.machineState(name)
		if err != nil {
			return nil, nil, err
		}
		if name != m.Name && slices.ContainsFunc([]string{"etcd", "kube-apiserver"}, other.runs) {
			received = append(received, "ip saddr "+other.Address.String())
			if other.AddressV6.IsValid() {
				received = append(received, "ip6 saddr "+other.AddressV6.String())
			}
		}
	}
	if len(received) == 0 {
		return nil, nil, errors.New("no other machine runs etcd or an API server")
	}
	return nil, received, nil
}

// delaySync delays only etcd's system calls, because all machines share the host's disk.
func delaySync(delay time.Duration) effect {
	return effect{func(ctx context.Context, l *Lab, m machineState) error {
		etcd, err := m.process("etcd")
		if err != nil {
			return err
		}
		tracer, err := l.startHelper(m, "strace", "-qq", "-f", "-p", strconv.Itoa(etcd.PID), "-o", os.DevNull,
			"-e", "trace=fdatasync", "-e", fmt.Sprintf("inject=fdatasync:delay_enter=%dms", delay.Milliseconds()))
		if err != nil {
			return err
		}
		err = poll(ctx, 10*time.Millisecond, func() bool {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", etcd.PID))
			return strings.Contains(string(status), fmt.Sprintf("TracerPid:\t%d\n", tracer.PID)) || !tracer.alive()
		})
		if !tracer.alive() {
			log, _ := os.ReadFile(l.faultMark(m.Name) + ".log")
			return fmt.Errorf("strace exited: %s", lastLines(string(log), 5))
		}
		return err
	}, endHelper}
}

func flap(ctx context.Context, l *Lab, m machineState) error {
	const script = `while :; do for state in up down; do sleep 10; ip -n "$1" link set "$2" $state; done; done`
	if _, err := l.startHelper(m, "sh", "-ec", script, "lab-flap", l.namespace(), kernelName(l.name, m.Name)); err != nil {
		return err
	}
	return l.setCable(ctx, m.Name, false)
}

// startHelper starts the process that maintains a machine's fault until endHelper.
func (l *Lab) startHelper(m machineState, program string, args ...string) (process, error) {
	log, err := os.Create(l.faultMark(m.Name) + ".log")
	if err != nil {
		return process{}, err
	}
	defer log.Close()
	cmd := exec.Command(program, args...) // no context: the fault outlives this process
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = "/", log, &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return process{}, err
	}
	p := process{PID: cmd.Process.Pid}
	if _, p.Start, err = procStat(p.PID); err == nil {
		err = writeFile(l.faultMark(m.Name)+".pid", fmt.Appendf(nil, "%d %d\n", p.PID, p.Start), 0o600)
	}
	if err != nil {
		_ = cmd.Process.Kill()
	}
	go func() { _ = cmd.Wait() }()
	return p, err
}

func endHelper(ctx context.Context, l *Lab, m machineState) error {
	p, err := readProcess(l.faultMark(m.Name) + ".pid")
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || !p.alive() {
		return err
	}
	if err := syscall.Kill(-p.PID, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return poll(ctx, 5*time.Millisecond, func() bool { return !p.alive() })
}

func limitCPU(percent int) effect {
	quota := strconv.Itoa(percent * 1000) // microseconds of the default period, 100 ms
	return effect{setCgroup("cpu.max", quota, "cpu.cfs_quota_us", quota), setCgroup("cpu.max", "max", "cpu.cfs_quota_us", "-1")}
}

// setCgroup writes a setting of the machine's cgroup, in cgroup v2 or else in v1.
func setCgroup(fileV2, valueV2, fileV1, valueV1 string) func(context.Context, *Lab, machineState) error {
	return func(_ context.Context, l *Lab, m machineState) error {
		for _, s := range []struct{ file, value string }{{fileV2, valueV2}, {fileV1, valueV1}} {
			for _, dir := range m.Cgroups {
				if file := filepath.Join(dir, s.file); exists(file) {
					return os.WriteFile(file, []byte(s.value), 0)
				}
			}
		}
		if !l.running(m.Name) { // its cgroups may be gone
			return nil
		}
		return fmt.Errorf("its cgroups have neither %s nor %s", fileV2, fileV1)
	}
}
