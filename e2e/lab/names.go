package lab

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
)

// The kernel limits interface names to 15 bytes. Namespace names use the same limit, so that a
// machine's namespace and interface have the same name.
const maxKernelName = 15

var (
	labNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$`)
	// RFC 1123 subdomain; Linux limits a host name to 64 bytes.
	hostNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$`)
)

func checkLabName(name string) error {
	if !labNamePattern.MatchString(name) {
		return fmt.Errorf("lab name %q: want 1 to 32 lower-case letters, digits and inner hyphens", name)
	}
	return nil
}

// NameFor returns a stable lab name that is unique to a directory, so that the same tests in two
// checkouts do not remove each other's machines. name must be at most 25 bytes long.
func NameFor(name, dir string) string {
	// Ignore errors while resolving the path, because the unresolved path also identifies the
	// checkout.
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	return name + "-" + hex.EncodeToString(identity(dir, ""))[:6]
}

func checkHostName(name string) error {
	if len(name) > 63 || !hostNamePattern.MatchString(name) {
		return fmt.Errorf("machine name %q: not an RFC 1123 host name of at most 63 bytes", name)
	}
	return nil
}

// kernelName returns the name of a machine's network namespace and interface. If machine is empty,
// it returns the name for the lab itself. The result consists of the start of the machine's or
// lab's name and a digest, and is at most 15 bytes long.
func kernelName(lab, machine string) string {
	readable := machine
	if machine == "" {
		readable = lab
	}
	// Replace dots, because a dot in an interface name usually denotes a VLAN.
	plain := regexp.MustCompile(`[^a-z0-9-]`).ReplaceAllString(readable, "-")
	digest := hex.EncodeToString(identity(lab, machine))[:6]
	return plain[:min(len(plain), maxKernelName-1-len(digest))] + "-" + digest
}

// macAddress derives the MAC address of a machine, or of the bridge if machine is empty. It stays
// the same across power cuts, as on real hardware. A new address would invalidate the neighbors'
// ARP entries.
func macAddress(lab, machine string) net.HardwareAddr {
	mac := append(net.HardwareAddr{}, identity(lab, machine)[:6]...)
	mac[0] = mac[0]&^1 | 2 // unicast, locally administered
	return mac
}

// containerName returns the machine's systemd-nspawn container name, which must be unique on the
// host. The machine's host name is not suitable, because another lab may have a machine with the
// same name.
func containerName(lab, machine string) string {
	return kernelName(lab, machine)
}

func identity(lab, machine string) []byte {
	sum := sha256.Sum256([]byte(lab + "\x00" + machine))
	return sum[:]
}
