package lab

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// TestLab boots two real machines in separate subnets.
func TestLab(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	l, err := Open(NameFor("lab-selftest", "."))
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Supported(); err != nil {
		t.Skip(err)
	}
	l.Progress = testWriter{t}
	ctx := t.Context()
	if err := l.Down(ctx); err != nil { // clean up after a killed run
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Down(context.Background()); err != nil {
			t.Error(err)
		}
		if diff := cmp.Diff([]string(nil), leftovers(t, l)); diff != "" {
			t.Errorf("left behind by Down (-want +got):\n%s", diff)
		}
	})

	if cmd := l.Exec(ctx, "true"); cmd.Run() == nil {
		t.Error("a lab that isn't up runs commands")
	}
	emei := Machine{Name: "emei", Address: netip.MustParseAddr("10.27.52.72")}
	huashan := Machine{Name: "huashan", Address: netip.MustParseAddr("10.24.138.208"), SecondCable: true}
	machines := []Machine{emei, huashan}
	must(t, l.Up(ctx, machines))

	// Each machine has its own identity.
	checkSSH(t, l, "emei", "hostname", "emei")
	checkSSH(t, l, "operator@huashan", "sudo -n id -un", "root")
	checkSSH(t, l, "emei", "systemctl is-system-running --wait", "running")
	checkSSH(t, l, "emei", "ip -4 -o addr show eth0 | awk '{print $4}'", "10.27.52.72/24")
	if a, b := remote(t, l, "emei", "cat /etc/machine-id"), remote(t, l, "huashan", "cat /etc/machine-id"); len(a) != 32 || a == b {
		t.Errorf("machine-ids %q and %q", a, b)
	}
	checkSSH(t, l, "emei", "findmnt -no PROPAGATION /", "shared")
	checkSSH(t, l, "emei", "stat -f -c %T /var/lib/ | sed s,/.*,,", diskType(t))
	checkSSH(t, l, "emei", "for c in /sys/fs/cgroup/ /sys/fs/cgroup/*/; do [ -e $c/cgroup.procs ] && mountpoint -q $c || continue; mkdir $c/probe && rmdir $c/probe || echo $c; done", "")
	checkSSH(t, l, "emei", "test -c /dev/net/tun && test -c /dev/kmsg && modprobe -a br_netfilter overlay && echo fine", "fine")
	checkSSH(t, l, "emei", "modprobe -q no_such_module || echo refused", "refused")

	// A kernel-wide parameter changes only for the machine that writes it.
	const parameter = "/proc/sys/vm/max_map_count"
	own, err := os.ReadFile(parameter)
	must(t, err)
	checkSSH(t, l, "emei", "sysctl -qw vm.max_map_count=7654321 && cat "+parameter, "7654321")
	checkSSH(t, l, "huashan", "cat "+parameter, strings.TrimSpace(string(own)))
	if now, _ := os.ReadFile(parameter); !bytes.Equal(now, own) {
		t.Errorf("a machine changed the host's %s to %s", parameter, now)
		must(t, os.WriteFile(parameter, own, 0))
	}
	checkSSH(t, l, "emei", "cat /proc/sys/kernel/hostname", "emei")
	if a, b := remote(t, l, "emei", "cat /proc/sys/kernel/random/boot_id"), remote(t, l, "huashan", "cat /proc/sys/kernel/random/boot_id"); a == b {
		t.Errorf("both machines have the boot ID %s", a)
	}

	checkSSH(t, l, "huashan", "ip -4 -o addr show eth1; ip -o link show eth1 | grep -c @", "1")
	checkSSH(t, l, "emei", "ip link show eth1 >/dev/null 2>&1 || echo none", "none")

	// Machines reach each other across subnets, but nothing outside.
	const ping = "ping -c1 -W2 10.24.138.208 >/dev/null && echo reached || echo lost"
	checkSSH(t, l, "emei", ping, "reached")
	checkSSH(t, l, "emei", "ping -c1 -W1 192.0.2.1 >/dev/null && echo reached || echo lost", "lost")

	// Cut and reconnect the cable.
	must(t, l.Cut(ctx, "huashan"))
	checkSSH(t, l, "emei", ping, "lost")
	checkStates(t, l, Running, Cut)
	must(t, l.Heal(ctx, "huashan"))
	checkSSH(t, l, "emei", ping, "reached")

	// A fault lasts until Heal. A fault that can't be staged leaves nothing behind.
	if err := l.Inject(ctx, "hung-disk", "huashan"); err == nil || !strings.Contains(err.Error(), "etcd is not running") {
		t.Errorf("a fault of etcd on a machine without etcd: %v", err)
	}
	for _, fault := range []string{"silent-machine", "flapping-link"} {
		must(t, l.Inject(ctx, fault, "huashan"))
		checkSSH(t, l, "emei", ping, "lost")
		if l.Inject(ctx, "slow-cpu", "huashan") == nil {
			t.Error("a machine got a second fault")
		}
		must(t, l.Heal(ctx, "huashan"))
		checkSSH(t, l, "emei", ping, "reached")
	}

	// Packages install without a network.
	checkSSH(t, l, "emei", "apt-get -qq install -y nginx libnginx-mod-stream >/dev/null 2>&1; systemctl is-active nginx", "active")

	// A power cut resets the network state and keeps the disk.
	remote(t, l, "emei", "echo kept >/root/disk; echo kept >/var/lib/disk; ip route add 10.9.0.0/24 via 10.27.52.254; sysctl -qw net.ipv4.ip_forward=1; mkdir -p /sys/fs/cgroup/*/pods; setsid sleep 1000 >/dev/null 2>&1 </dev/null & ")
	id := remote(t, l, "emei", "cat /etc/machine-id")
	conn, err := l.DialContext(ctx, "tcp", "10.27.52.72:80")
	must(t, err)
	defer conn.Close()
	must(t, l.Inject(ctx, "frozen-machine", "emei")) // the power cut must end the fault
	must(t, l.Stop(ctx, "emei"))
	must(t, conn.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a machine without power closed its connection: %v", err)
	}
	checkStates(t, l, Stopped, Running)
	if left := matching(t, leftovers(t, l), "emei"); len(left) > 0 {
		t.Errorf("of a machine without power there is left: %v", left)
	}
	must(t, l.Start(ctx, "emei"))
	const survey = "cat /root/disk /var/lib/disk /etc/machine-id; ip route show 10.9.0.0/24; sysctl -n net.ipv4.ip_forward; systemctl is-active nginx"
	checkSSH(t, l, "emei", survey, "kept\nkept\n"+id+"\n0\nactive")
	must(t, l.Reboot(ctx, "emei"))
	checkSSH(t, l, "emei", survey, "kept\nkept\n"+id+"\n0\nactive")

	// Reboot from inside the machine.
	boot := bootID(t, l, "emei")
	_ = l.SSH(ctx, "emei", "systemctl reboot").Run() // the connection may break
	wait, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := poll(wait, 100*time.Millisecond, func() bool {
		out, err := l.SSH(wait, "emei", bootIDCommand).Output()
		return err == nil && strings.TrimSpace(string(out)) != boot
	}); err != nil {
		t.Fatalf("emei doesn't come back from its own reboot: %v", err)
	}

	// A second Up keeps running machines and removes unlisted ones.
	boot = bootID(t, l, "emei")
	must(t, l.Up(ctx, machines))
	if again := bootID(t, l, "emei"); again != boot {
		t.Error("Up rebooted a machine that runs")
	}
	must(t, l.Up(ctx, []Machine{emei}))
	checkStates(t, l, Running)
	if left := matching(t, leftovers(t, l), "huashan"); len(left) > 0 {
		t.Errorf("of a machine no longer listed there is left: %v", left)
	}
	if err := l.Stop(ctx, "huashan"); !errors.Is(err, ErrNoSuchMachine) {
		t.Errorf("stop of a machine no longer listed: %v", err)
	}

	// Host keys are verified.
	known := filepath.Join(l.OperatorDir(), "known_hosts")
	must(t, os.WriteFile(known, nil, 0o600))
	if out, err := l.SSH(ctx, "emei", "true").CombinedOutput(); err == nil || !bytes.Contains(out, []byte("Host key verification failed")) {
		t.Errorf("ssh to an unknown host: %v: %s", err, out)
	}
}

const bootIDCommand = "systemctl show -p UserspaceTimestampMonotonic --value"

// bootID returns a value that changes at each boot. The kernel's boot ID would not change, because
// lab machines share the host's kernel.
func bootID(t *testing.T, l *Lab, host string) string {
	t.Helper()
	return remote(t, l, host, bootIDCommand)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func remote(t *testing.T, l *Lab, host, command string) string {
	t.Helper()
	cmd := l.SSH(t.Context(), host, command)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if len(out) == 0 && err != nil {
		t.Fatalf("ssh %s %s: %v: %s", host, command, err, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

func checkSSH(t *testing.T, l *Lab, host, command, want string) {
	t.Helper()
	if diff := cmp.Diff(want, remote(t, l, host, command)); diff != "" {
		t.Errorf("%s: %s (-want +got):\n%s", host, command, diff)
	}
}

func checkStates(t *testing.T, l *Lab, want ...State) {
	t.Helper()
	all, err := l.Status()
	must(t, err)
	var got []State
	for _, s := range all {
		got = append(got, s.State)
		if (s.Uptime > 0) != (s.State != Stopped) {
			t.Errorf("%s: %s, uptime %s", s.Name, s.State, s.Uptime)
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("states (-want +got):\n%s", diff)
	}
}

// The function leftovers lists the lab's namespaces, cgroups, mounts and processes that still
// exist. It also lists the lab's directory if the directory remains after the lab's namespace was
// deleted.
func leftovers(t *testing.T, l *Lab) []string {
	t.Helper()
	var found []string
	for _, machine := range []string{"", "emei", "huashan"} {
		if _, err := os.Lstat(namespacePath(kernelName(l.name, machine))); err == nil {
			found = append(found, "namespace "+machine)
		}
	}
	must(t, filepath.WalkDir("/sys/fs/cgroup", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && strings.Contains(path, "/"+cgroupName+"/"+l.name) {
			found = append(found, "cgroup "+path)
		}
		return nil
	}))
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	must(t, err)
	for _, line := range strings.Split(string(mounts), "\n") {
		if strings.Contains(line, l.dir()) {
			found = append(found, "mount "+line)
		}
	}
	commands, err := filepath.Glob("/proc/[0-9]*/cmdline")
	must(t, err)
	for _, file := range commands {
		if line, err := os.ReadFile(file); err == nil && bytes.Contains(line, []byte(l.dir()+"/machines")) {
			found = append(found, "process "+strings.ReplaceAll(string(line), "\x00", " "))
		}
	}
	if _, err := os.Stat(l.dir()); err == nil && !namespaceExists(l.namespace()) {
		found = append(found, "files in "+l.dir())
	}
	return found
}

func matching(t *testing.T, lines []string, word string) []string {
	t.Helper()
	var found []string
	for _, line := range lines {
		if strings.Contains(line, word) {
			found = append(found, line)
		}
	}
	return found
}

// diskType returns the type of the file system that holds the machines' disks.
func diskType(t *testing.T) string {
	t.Helper()
	out, err := run(t.Context(), "", "stat", "-f", "-c", "%T", stateRoot)
	must(t, err)
	kind, _, _ := strings.Cut(strings.TrimSpace(out), "/")
	return kind
}

type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}
