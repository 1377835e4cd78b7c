package lab

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Supported returns an error if this host cannot run a lab. It changes nothing. Missing Debian
// packages are not an error, because Up installs them.
func (l *Lab) Supported() error {
	if os.Geteuid() != 0 {
		return errors.New("a lab needs root (namespaces, mounts, cgroups): run it with sudo")
	}
	if err := checkPackageManager(); err != nil {
		return err
	}
	if err := canUnshare(); err != nil {
		return fmt.Errorf("a lab needs mount and network namespaces of its own: %w", err)
	}
	filesystems, err := os.ReadFile("/proc/filesystems")
	if err != nil {
		return err
	}
	// Look for overlayfs only if the kernel has no loadable modules. Other kernels load overlayfs
	// at the first mount, so they may not list it yet.
	if _, err := os.Stat("/proc/modules"); err != nil && !slices.Contains(strings.Fields(string(filesystems)), "overlay") {
		return errors.New("a lab needs overlayfs, which this kernel lacks")
	}
	var fsInfo unix.Statfs_t
	if err := unix.Statfs("/var/lib", &fsInfo); err != nil {
		return fmt.Errorf("statfs /var/lib: %w", err)
	}
	if fsInfo.Type == unix.OVERLAYFS_SUPER_MAGIC {
		return errors.New("a lab needs /var/lib on a disk file system, and it is on overlayfs (a container?)")
	}
	hs, err := hierarchies()
	if err != nil {
		return fmt.Errorf("a lab needs cgroups: %w", err)
	}
	if len(hs) == 0 {
		return errors.New("a lab needs cgroups, and none are mounted at /sys/fs/cgroup")
	}
	for _, h := range hs {
		if unix.Access(h.Path, unix.W_OK) != nil {
			return fmt.Errorf("a lab needs to make cgroups, and %s is read-only", h.Path)
		}
	}
	return nil
}

// checkPackageManager returns an error that lists everything that a host without apt-get lacks.
func checkPackageManager() error {
	if (hostPackage{command: "apt-get"}).installed() {
		return nil
	}
	missing := []string{"apt-get"}
	for _, p := range append([]hostPackage{{command: "dpkg-deb"}}, hostPackages...) {
		if !p.installed() {
			missing = append(missing, p.command)
		}
	}
	return fmt.Errorf("the lab runs on Debian 12, Debian 13 and Ubuntu; on this computer, first install: %s", strings.Join(missing, ", "))
}

// canUnshare returns an error if this process cannot create mount and network namespaces. The
// attempt runs in a separate thread that is then discarded, so the caller's namespaces don't
// change.
func canUnshare() error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that Go discards the thread
		result <- unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_FS)
	}()
	return <-result
}

// hostPackage is a command, or the path of a file, and the Debian package that contains it.
type hostPackage struct{ command, name string }

func (p hostPackage) installed() bool {
	if filepath.IsAbs(p.command) {
		_, err := os.Stat(p.command)
		return err == nil
	}
	_, err := exec.LookPath(p.command)
	return err == nil
}

// hostPackages lists the commands that the lab and its tests run on the host.
var hostPackages = []hostPackage{
	{"/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring"}, // without it, debootstrap verifies no signature
	{"debootstrap", "debootstrap"},
	{"depmod", "kmod"},
	{"ip", "iproute2"},
	{"nsenter", "util-linux"},
	{"openssl", "openssl"}, // tests use it to sign certificates with a user-provided CA
	{"ssh", "openssh-client"},
	{"systemd-nspawn", "systemd-container"},
	{"unshare", "util-linux"},
}

// installHostPackages installs the packages whose commands are missing.
func installHostPackages(ctx context.Context, packages []hostPackage, progress func(string, ...any)) error {
	var missing []string
	for _, p := range packages {
		if !p.installed() && !slices.Contains(missing, p.name) {
			missing = append(missing, p.name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	progress("installing on this machine: %s", strings.Join(missing, " "))
	apt := func(args ...string) error {
		args = append([]string{"DEBIAN_FRONTEND=noninteractive", "apt-get", "-q", "-y"}, args...)
		_, err := run(ctx, "", "env", args...)
		return err
	}
	if err := apt("update"); err != nil {
		return fmt.Errorf("install host packages: %w", err)
	}
	args := append([]string{"install", "--no-install-recommends", "-o", "Dpkg::Options::=--force-confold"}, missing...)
	if err := apt(args...); err != nil {
		return fmt.Errorf("install host packages: %w", err)
	}
	return nil
}

// loadHostModules loads the kernel modules that machines may be unable to load themselves. It
// ignores errors, because the program that needs a missing module reports that later.
func loadHostModules(ctx context.Context) {
	if _, err := os.Stat("/proc/modules"); err != nil {
		return // the kernel has no loadable modules
	}
	for _, module := range []string{"overlay", "bridge", "veth", "br_netfilter", "nf_conntrack", "nf_tables", "ip_tables", "ip6_tables", "vxlan", "tun"} {
		_, _ = run(ctx, "", "modprobe", module)
	}
}

func kernelRelease() (string, error) {
	data, err := os.ReadFile("/proc/sys/kernel/osrelease")
	return strings.TrimSpace(string(data)), err
}

func readGzip(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
}
