package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// stateRoot holds the state of all labs. It must be on a disk file system, because it contains the
// machines' disks.
const stateRoot = "/var/lib/kinstall-lab"

const (
	bootTimeout     = 5 * time.Minute  // time for sshd to answer; 2 s is normal, and a minute on an emulated host
	shutdownTimeout = 20 * time.Second // time for a clean shutdown, before the power is cut
	killTimeout     = 15 * time.Second // time for killed processes to exit
)

// Machine describes a machine to boot.
type Machine struct {
	Name    string     // RFC 1123 host name, unique in the lab
	Address netip.Addr // IPv4 address of its eth0, in a /24 network; unique in the lab
	// AddressV6 is an optional IPv6 address in a /64 network.
	AddressV6 netip.Addr
	// Release is the operating system: "bookworm", "trixie", "rhel9-like" or "ubuntu-like" for a
	// container, or a name that starts with "trixie-vm" for a virtual machine. If it is empty, an
	// existing machine keeps its release, and a new one gets $KINSTALL_LAB_RELEASE or else bookworm.
	Release string
	// SecondCable gives the machine a second network interface, eth1, without an address. All eth1
	// interfaces are connected to a separate bridge.
	SecondCable bool
}

// addresses returns the machine's addresses, IPv4 first.
func (m Machine) addresses() []netip.Addr {
	if m.AddressV6.IsValid() {
		return []netip.Addr{m.Address, m.AddressV6}
	}
	return []netip.Addr{m.Address}
}

// Lab is a named set of machines on one network. Its methods are safe to call from several
// goroutines and processes. Methods that change the lab are serialized.
type Lab struct {
	// Progress receives messages about slow operations. Nil discards them.
	Progress io.Writer
	// DebianMirror is the URL that the root file system is built from; empty means
	// debootstrap's default.
	DebianMirror string
	// VMFiles is a directory that is laid over the root file system of each new virtual machine,
	// or empty. That is much faster than a copy through an emulated processor. Modification times
	// are rounded down to seconds.
	VMFiles string
	// The field For identifies the source checkout that uses the lab. Up records this value as the
	// lab's owner. If For.Checkout is set and another checkout already owns the lab, Up fails with
	// a TakenError. For.Since is ignored.
	For Owner

	name  string
	cache string // UserCacheDir/kinstall/lab

	progressLock sync.Mutex
}

// Open returns the lab with this name (1 to 32 lower-case letters, digits and inner hyphens),
// whether or not it is up. It changes nothing.
func Open(name string) (*Lab, error) {
	if err := checkLabName(name); err != nil {
		return nil, err
	}
	cache, err := cacheDir()
	if err != nil {
		return nil, err
	}
	return &Lab{name: name, cache: cache}, nil
}

func cacheDir() (string, error) {
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find the cache directory: %w", err)
	}
	dir = filepath.Join(dir, "kinstall", "lab")
	// Reject characters that have a special meaning in mount options and in systemd-nspawn's --bind
	// arguments, because the path is used there.
	if strings.ContainsAny(dir, ",:\\\" \n") {
		return "", fmt.Errorf("cache directory %q: blanks, commas, colons, quotes and backslashes can't be used in an overlay mount", dir)
	}
	return dir, nil
}

// MirrorDir returns the directory of the component mirror, which all labs share. [Lab.Exec] passes
// it to commands as KINSTALL_VAR_mirror.
func (l *Lab) MirrorDir() string { return filepath.Join(l.cache, "mirror") }

// Name returns the lab's name.
func (l *Lab) Name() string { return l.name }

func (l *Lab) dir() string       { return filepath.Join(stateRoot, l.name) }
func (l *Lab) namespace() string { return kernelName(l.name, "") }

func (l *Lab) machineDir(machine string) string {
	return filepath.Join(l.dir(), "machines", machine)
}

func (l *Lab) progress(format string, args ...any) {
	if l.Progress == nil {
		return
	}
	l.progressLock.Lock()
	defer l.progressLock.Unlock()
	fmt.Fprintf(l.Progress, format+"\n", args...)
}

// lock takes the lock that serializes the commands that change the lab.
func (l *Lab) lock(ctx context.Context) (unlock func(), err error) {
	if err := os.MkdirAll(stateRoot, 0o755); err != nil {
		return nil, err
	}
	return lockFile(ctx, l.lockPath(), func() { l.progress("waiting for another command on lab %s", l.name) })
}

func (l *Lab) statePath() string { return filepath.Join(l.dir(), "lab.json") }

func (l *Lab) lockPath() string { return filepath.Join(stateRoot, l.name+".lock") }

// labState is the lab-wide state, stored in lab.json.
type labState struct {
	Owner   Owner    `json:"owner"`
	Subnets []subnet `json:"subnets"`
}

// Up creates or updates the lab, so that it has exactly the given machines. Afterwards, all of them
// are running, are connected to the network and accept SSH connections. Running machines are
// unchanged. Stopped machines boot with their existing disk, and missing machines boot with a new
// disk. Unlisted machines are removed. A machine whose address or release changed is replaced and
// loses its disk.
//
// If necessary, Up first installs Debian packages on the host and builds the root file system. It
// does not clean up after an error. If a machine does not respond, the error includes the last
// lines of its console.
func (l *Lab) Up(ctx context.Context, machines []Machine) error {
	if len(machines) == 0 {
		return errors.New("up: no machines are listed")
	}
	if err := checkMachines(machines); err != nil {
		return err
	}
	if err := l.Supported(); err != nil {
		return err
	}
	unlock, err := l.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if machines, err = l.withReleases(machines); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(l.dir(), "machines"), 0o700); err != nil {
		return err
	}
	if err := l.claim(time.Now()); err != nil {
		return err
	}

	roots := map[string]string{} // maps a release name to its root file system
	for _, m := range machines {
		if roots[m.Release] != "" {
			continue
		}
		if roots[m.Release], err = l.RootDir(ctx, m.Release); err != nil {
			return err
		}
	}
	if err := l.prepareHost(ctx); err != nil {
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
	if err := l.removeUnlisted(ctx, machines); err != nil {
		return err
	}
	subnets, err := l.updateNetwork(ctx, machines)
	if err != nil {
		return err
	}
	login, err := l.ensureOperatorKey()
	if err != nil {
		return err
	}
	for _, m := range machines {
		if err := l.create(ctx, m, roots[m.Release], subnets, login); err != nil {
			return fmt.Errorf("machine %s: create: %w", m.Name, err)
		}
	}
	if err := l.writeOperatorFiles(machines); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, m := range machines {
		group.Go(func() error { return l.ensureRunning(ctx, m, subnets, modules) })
	}
	return group.Wait()
}

// removeUnlisted removes the machines that are not listed, or whose settings changed.
func (l *Lab) removeUnlisted(ctx context.Context, machines []Machine) error {
	names, err := l.machineNames()
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, name := range names {
		state, err := l.machineState(name)
		if err == nil && slices.Contains(machines, state.machine()) {
			continue
		}
		group.Go(func() error {
			l.progress("%s: removing", name)
			return l.remove(ctx, name)
		})
	}
	return group.Wait()
}

// updateNetwork updates the bridges and gateways to match machines.
func (l *Lab) updateNetwork(ctx context.Context, machines []Machine) ([]subnet, error) {
	file := l.statePath()
	var before labState
	if err := readJSON(file, &before); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	subnets, err := planSubnets(machines, before.Subnets)
	if err != nil {
		return nil, err
	}
	if err := l.ensureNetwork(ctx, subnets, before.Subnets); err != nil {
		return nil, fmt.Errorf("set up the lab's network: %w", err)
	}
	return subnets, writeJSON(file, labState{Owner: before.Owner, Subnets: subnets})
}

// ensureRunning boots or reconnects an existing machine, and waits for its sshd.
func (l *Lab) ensureRunning(ctx context.Context, m Machine, subnets []subnet, modules string) error {
	if p, err := readProcess(filepath.Join(l.machineDir(m.Name), "pid")); err == nil && p.alive() {
		if l.isCut(m.Name) || l.faultOf(m.Name) != "" {
			if err := l.heal(ctx, m.Name); err != nil {
				return err
			}
		}
		return l.awaitSSH(ctx, m, nil)
	}
	if err := os.Remove(l.cutMark(m.Name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.boot(ctx, m.Name, subnets, modules)
}

// Down removes the lab and all its resources. Machines get a limited time to shut down cleanly. It
// is not an error if the lab does not exist. The last lab also restores the host's settings.
func (l *Lab) Down(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return l.Supported()
	}
	unlock, err := l.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	names, err := l.machineNames()
	if err != nil {
		return err
	}
	var group errgroup.Group
	for _, name := range names {
		group.Go(func() error {
			l.progress("%s: shutting down", name)
			return l.remove(ctx, name)
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if namespaceExists(l.namespace()) {
		if left, err := run(ctx, "", "ip", "netns", "pids", l.namespace()); err == nil && strings.TrimSpace(left) != "" {
			l.progress("still running in the lab's network namespace, now without a network: process %s", strings.Join(strings.Fields(left), ", "))
		}
		// Remove the bridges explicitly, because remaining processes keep the namespace alive.
		for _, name := range []string{bridge, tunnelBridge} {
			if err := l.removeLink(ctx, name); err != nil {
				return err
			}
		}
	}
	if err := removeNamespace(ctx, l.namespace()); err != nil {
		return err
	}
	if err := removeTree(l.dir()); err != nil {
		return fmt.Errorf("remove the lab's files: %w", err)
	}
	// It is safe to remove the lock file while another process waits for the lock. That process
	// notices the removal and creates a new file.
	if err := os.Remove(l.lockPath()); err != nil {
		return err
	}
	_ = os.Remove(stateRoot) // fails while there are other labs
	return l.restoreHost(ctx)
}

// machineNames returns the sorted names of the lab's machines, including stopped machines.
func (l *Lab) machineNames() ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(l.dir(), "machines"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if checkHostName(e.Name()) == nil { // skip the directories of partly created or partly removed machines
			names = append(names, e.Name())
		}
	}
	return names, nil
}
