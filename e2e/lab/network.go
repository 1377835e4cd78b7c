package lab

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// bridge is the name of the bridge that connects all machines of a lab. It is in the lab's network
// namespace.
const bridge = "br0"

// tunnelBridge is the name of the bridge that connects the machines' second interfaces (eth1).
const tunnelBridge = "br1"

func namespacePath(name string) string { return "/run/netns/" + name }

func namespaceExists(name string) bool {
	var info unix.Statfs_t
	// Check the file system type too. If ip(8) crashed, the file may exist although no namespace is
	// mounted on it.
	return unix.Statfs(namespacePath(name), &info) == nil && info.Type == unix.NSFS_MAGIC
}

func removeNamespace(ctx context.Context, name string) error {
	if _, err := os.Lstat(namespacePath(name)); err != nil {
		return nil //nolint:nilerr // it is gone already
	}
	_, err := run(ctx, "", "ip", "netns", "delete", name)
	return err
}

// ensureNetwork creates the lab's namespace and bridges if they are missing. It adds the gateway
// addresses of the current subnets, and enables forwarding between these subnets. The argument
// "before" lists the previous subnets, whose obsolete gateway addresses are removed.
func (l *Lab) ensureNetwork(ctx context.Context, subnets, before []subnet) error {
	ns := l.namespace()
	if !namespaceExists(ns) {
		if err := removeNamespace(ctx, ns); err != nil {
			return err
		}
		if _, err := run(ctx, "", "ip", "netns", "add", ns); err != nil {
			return err
		}
	}
	var batch strings.Builder
	batch.WriteString("link set lo up\n")
	for name, mac := range map[string]net.HardwareAddr{bridge: macAddress(l.name, ""), tunnelBridge: macAddress(l.name, secondCable(""))} {
		if _, err := run(ctx, "", "ip", "-n", ns, "link", "show", name); err != nil {
			if _, err := run(ctx, "", "ip", "-n", ns, "link", "add", name, "address", mac.String(), "type", "bridge", "forward_delay", "0"); err != nil {
				return err
			}
		}
		fmt.Fprintf(&batch, "link set %s up\n", name)
	}
	wanted, v6 := map[netip.Prefix]bool{}, false
	for _, s := range subnets {
		own, flags := held(s.Gateway), ""
		if s.Gateway.Is6() {
			// The address is unique, so skip duplicate address detection.
			v6, flags = true, " nodad"
		}
		wanted[own] = true
		fmt.Fprintf(&batch, "address replace %s dev %s%s\n", own, bridge, flags)
	}
	addresses, err := run(ctx, "", "ip", "-n", ns, "-oneline", "address", "show", "dev", bridge)
	if err != nil {
		return err
	}
	for _, s := range before {
		own := held(s.Gateway)
		if !wanted[own] && strings.Contains(addresses, " "+own.String()+" ") {
			fmt.Fprintf(&batch, "address delete %s dev %s\n", own, bridge)
		}
	}
	if _, err := run(ctx, batch.String(), "ip", "-n", ns, "-batch", "-"); err != nil {
		return err
	}
	return inNamespace(ns, func() error {
		for _, s := range []struct{ name, value string }{
			{"ipv4/ip_forward", "1"},
			// All subnets share one bridge, so traffic between them leaves through the interface
			// that it arrived on. The kernel must neither send ICMP redirects for this traffic nor
			// drop it in the reverse path filter.
			{"ipv4/conf/all/send_redirects", "0"},
			{"ipv4/conf/" + bridge + "/send_redirects", "0"},
			{"ipv4/conf/all/rp_filter", "0"},
			{"ipv4/conf/" + bridge + "/rp_filter", "0"},
		} {
			if err := os.WriteFile(filepath.Join("/proc/sys/net", s.name), []byte(s.value), 0); err != nil {
				return err
			}
		}
		if v6 {
			if err := os.WriteFile("/proc/sys/net/ipv6/conf/all/forwarding", []byte("1"), 0); err != nil {
				return err
			}
		}
		// Like a real switch, the bridge must not pass its traffic through iptables. Errors are
		// ignored, because these files exist only if br_netfilter is loaded.
		_ = os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte("0"), 0)
		_ = os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-ip6tables", []byte("0"), 0)
		return nil
	})
}

// setCable connects or disconnects a machine. It sets the machine's port of the bridge up or down.
func (l *Lab) setCable(ctx context.Context, machine string, up bool) error {
	state, carrier := "down", "off"
	if up {
		state, carrier = "up", "on"
	}
	if _, err := run(ctx, "", "ip", "-n", l.namespace(), "link", "set", kernelName(l.name, machine), state); err != nil || l.vmOf(machine) == nil {
		return err
	}
	return l.monitor(machine, "set_link", "eth0", carrier)
}

// unplug removes a machine's veth pairs and network namespace.
func (l *Lab) unplug(ctx context.Context, machine string) error {
	if namespaceExists(l.namespace()) {
		for _, cable := range []string{kernelName(l.name, machine), kernelName(l.name, secondCable(machine))} {
			if err := l.removeLink(ctx, cable); err != nil {
				return err
			}
		}
	}
	return removeNamespace(ctx, kernelName(l.name, machine))
}

// secondCable returns the string from which the name and MAC address of a machine's second veth
// pair are derived. The string is not a valid machine name, so it cannot conflict with another
// machine.
func secondCable(machine string) string { return machine + "+1" }

// removeLink removes an interface of the lab's namespace, if it is there.
func (l *Lab) removeLink(ctx context.Context, name string) error {
	if _, err := run(ctx, "", "ip", "-n", l.namespace(), "link", "show", name); err != nil {
		return nil //nolint:nilerr // it is gone already
	}
	_, err := run(ctx, "", "ip", "-n", l.namespace(), "link", "delete", name)
	return err
}

// DialContext connects to address ("IP:PORT", no host names) from the lab's network namespace. It
// is for tests that connect to a machine directly.
func (l *Lab) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return l.dial(ctx, new(net.Dialer), namespacePath(l.namespace()), network, address)
}

// DialerOf returns a function like DialContext that connects from the network namespace of a
// program in a container machine, such as a pod's. It works until that process exits, and has
// client-go's timeout and keepalive interval.
func (l *Lab) DialerOf(machine, program string) (func(ctx context.Context, network, address string) (net.Conn, error), error) {
	state, err := l.find(machine)
	if err != nil {
		return nil, err
	}
	p, err := state.process(program)
	if err != nil {
		return nil, err
	}
	dialer := &net.Dialer{Timeout: 30 * time.Second, KeepAlive: 30 * time.Second}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if !p.alive() {
			return nil, fmt.Errorf("dial %s: %s on %s has exited", address, program, machine)
		}
		return l.dial(ctx, dialer, fmt.Sprintf("/proc/%d/ns/net", p.PID), network, address)
	}, nil
}

func (l *Lab) dial(ctx context.Context, dialer *net.Dialer, namespaceFile, network, address string) (net.Conn, error) {
	// Reject host names, because Go would resolve them in another thread, outside the lab's network
	// namespace.
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("dial %s in lab %s: %w", address, l.name, err)
	}
	var conn net.Conn
	err := inNamespaceFile(namespaceFile, func() (err error) {
		conn, err = dialer.DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// Listen listens on address ("IP:PORT") in the lab's network namespace, which the machines see as
// the external network.
func (l *Lab) Listen(network, address string) (net.Listener, error) {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("listen at %s in lab %s: %w", address, l.name, err)
	}
	var listener net.Listener
	err := inNamespace(l.namespace(), func() (err error) {
		listener, err = net.Listen(network, address)
		return err
	})
	return listener, err
}

// ListenPacket is Listen for datagrams.
func (l *Lab) ListenPacket(network, address string) (net.PacketConn, error) {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, fmt.Errorf("listen at %s in lab %s: %w", address, l.name, err)
	}
	var conn net.PacketConn
	err := inNamespace(l.namespace(), func() (err error) {
		conn, err = net.ListenPacket(network, address)
		return err
	})
	return conn, err
}

// inNamespace runs f in a thread inside the named network namespace. Goroutines that f starts run
// outside the namespace.
func inNamespace(name string, f func() error) error { return inNamespaceFile(namespacePath(name), f) }

func inNamespaceFile(name string, f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that Go discards the thread
		result <- func() error {
			fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
			if err != nil {
				return fmt.Errorf("network namespace %s: %w", name, err)
			}
			defer func() { _ = unix.Close(fd) }()
			if err := unix.Setns(fd, unix.CLONE_NEWNET); err != nil {
				return fmt.Errorf("network namespace %s: %w", name, err)
			}
			return f()
		}()
	}()
	return <-result
}
