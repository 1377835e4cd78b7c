package provision

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/sshtest"
)

// testHost is an SSH server that records its scripts and runs them with the local /bin/sh. In each
// script, it rewrites the paths of the state file, backups, lock and static pod manifests to paths
// below the test's own directory.
type testHost struct {
	*sshtest.Server
	dir string
	bin string // first in PATH; holds fakes of system programs

	// The function answer, if set, sees each script first. If it returns taken = true, the script
	// does not run and gets the returned exit code. The function may block.
	answer func(script string, stdout, stderr io.Writer) (code int, taken bool)
	// The field faults, if set, pauses scripts between two commands to inject a fault. It affects
	// only scripts that change the host.
	faults *failpoints
	// The field node is the node name for the simulated kubelet (see testHost.kubelet). If it is
	// empty, the host has no kubelet.
	node string
	pods sync.Mutex
	// power is locked during a power failure, so that no script starts while the host is off.
	power sync.RWMutex

	mu      sync.Mutex
	scripts []string
	output  bytes.Buffer // standard output and standard error of all scripts
	active  int
	peak    int
	ended   *sync.Cond // uses mu; signaled when a script ends
}

func newHost(t *testing.T) *testHost {
	t.Helper()
	h := hostAt(t.TempDir())
	for _, dir := range []string{"bin", "var/lib", "run", "etc/kubernetes/manifests", "etc/systemd/system"} {
		if err := os.MkdirAll(filepath.Join(h.dir, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	// A test must not start real timers on the local machine.
	h.program(t, "systemd-run", `echo "$*" >>"$HOST/timers"`)
	if os.Getuid() != 0 { // the current user stands in for root
		h.program(t, "chown", `case "$*" in *root:root* | --reference=*) ;; *) command -p chown "$@" ;; esac`)
	}
	// A test must neither read nor change the local machine's network.
	for _, name := range []string{"ss", "ip", "nft", "ipvsadm", "ipset"} {
		h.program(t, name, "")
	}
	h.Server = sshtest.New(t, sshtest.Options{Handler: h.serve, SFTP: true})
	return h
}

// hostAt returns a host whose files are below dir.
func hostAt(dir string) *testHost {
	h := &testHost{dir: dir, bin: filepath.Join(dir, "bin")}
	h.ended = sync.NewCond(&h.mu)
	return h
}

// path returns the local path for a path on the host.
func (h *testHost) path(p string) string { return h.dir + p }

// stagingPrefix returns the name prefix of this host's upload directories. Each test host needs its
// own prefix, because all of them share /var/tmp.
func (h *testHost) stagingPrefix() string {
	return "kinstall.upload-7c1e9b." + resource.SHA256([]byte(h.dir))[:6]
}

// The method program installs a shell script as a program on the host.
func (h *testHost) program(t *testing.T, name, script string) {
	t.Helper()
	writeProgram(t, filepath.Join(h.bin, name), "#!/bin/sh\n"+script)
}

func writeProgram(t *testing.T, path, text string) {
	t.Helper()
	// A process that another test forks now would inherit the open file, which then can't be executed.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// sentText matches the file content embedded in a script. See withText.
var sentText = regexp.MustCompile(`kinstall_text='(?:[^']|'\\'')*'`)

// serve is the sshtest.Handler. Package ssh sends three parts on standard input: a header line, the
// script, and the payload. The header has a marker string and two sizes.
func (h *testHost) serve(line string, stdin io.Reader, stdout, stderr io.Writer) int {
	in := bufio.NewReader(stdin)
	header, err := in.ReadString('\n')
	var mark string
	var size, payload int
	if _, scanErr := fmt.Sscanf(header, "%s %d %d\n", &mark, &size, &payload); err != nil || scanErr != nil {
		return 125
	}
	script := make([]byte, size)
	if _, err := io.ReadFull(in, script); err != nil {
		return 125
	}
	texts := sentText.FindAllString(string(script), -1)
	commands := sentText.ReplaceAllString(string(script), "kinstall_text=''")
	h.mu.Lock()
	h.scripts = append(h.scripts, commands)
	h.active++
	h.peak = max(h.peak, h.active)
	h.mu.Unlock()
	defer func() {
		h.mu.Lock()
		h.active--
		h.mu.Unlock()
		h.ended.Broadcast()
	}()
	if h.answer != nil {
		begin := &marked{w: stdout, mark: mark + " 1\n"}
		beginErr := &marked{w: stderr, mark: mark + "\n"}
		if code, taken := h.answer(string(script), begin, beginErr); taken {
			_, _ = begin.Write(nil)
			_, _ = beginErr.Write(nil)
			go func() { _, _ = io.Copy(io.Discard, in) }()
			return code
		}
	}
	moved := strings.NewReplacer(
		"kinstall.upload-7c1e9b.XXXXXXXXXX", h.stagingPrefix()+"XXXX",
		"kinstall.upload-7c1e9b.??????????", h.stagingPrefix()+"????",
		"/var/lib/kinstall", h.path("/var/lib/kinstall"),
		fleet.LockPath, h.path(fleet.LockPath),
		"/run/kinstall-metrics", h.path("/run/kinstall-metrics"),
		"/etc/kubernetes", h.path("/etc/kubernetes"),
		"/etc/hostname", h.path("/etc/hostname"),
		"temporary "+shell.Quote("/etc")+";", "temporary "+shell.Quote(h.path("/etc"))+";",
		"/etc/firewalld", h.path("/etc/firewalld"),
		"/etc/systemd/system/", h.path("/etc/systemd/system/"),
		"/var/log/audit/", h.path("/var/log/audit/"),
		"/sys/fs/selinux/", h.path("/sys/fs/selinux/"),
		"/proc/sys/", h.path("/proc/sys/"),
		"/usr/sbin/policy-rc.d", h.path("/bin/policy-rc.d"),
		"PATH=/usr/local/sbin:", "PATH="+h.bin+":/usr/local/sbin:",
	).Replace(commands)
	if os.Getuid() != 0 {
		moved = strings.NewReplacer("$nl%u %U %g %G", "${nl}0 root 0 root", " -o 'root' -g 'root'", "").Replace(moved)
	}
	if h.node != "" {
		moved = h.podPaths().Replace(moved)
		h.kubelet()
	}
	moved = sentText.ReplaceAllStringFunc(moved, func(string) string { // don't remap paths in file content
		text := texts[0]
		texts = texts[1:]
		return text
	})
	cmd := exec.Command("/bin/sh", "-c", line)
	cmd.Dir = h.dir
	// If PATH lacked /usr/local/bin, package ssh would put it first, and real programs would replace the fakes.
	cmd.Env = []string{"PATH=" + h.bin + ":" + os.Getenv("PATH") + ":/usr/local/bin", "HOME=" + h.dir, "HOST=" + h.dir, "LC_ALL=C"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // sshd also gives each command its own process group
	cmd.Stdout, cmd.Stderr = io.MultiWriter(stdout, &locked{h}), io.MultiWriter(stderr, &locked{h})
	pipe, err := cmd.StdinPipe()
	if err != nil {
		return 127
	}
	if h.faults != nil {
		var ended func()
		moved, ended = h.faults.watch(h, cmd, moved)
		defer ended()
	}
	begin := fmt.Sprintf("%s %d %d\n%s", mark, len(moved), payload, moved)
	if h.node != "" {
		cmd.Args[2], begin = withoutBootstrap(mark, payload, moved), ""
	}
	h.power.RLock()
	if err = cmd.Start(); err == nil && h.faults != nil {
		h.faults.started(cmd)
	}
	h.power.RUnlock()
	if err != nil {
		return 127
	}
	go func() {
		defer pipe.Close()
		_, _ = io.WriteString(pipe, begin)
		_, _ = io.Copy(pipe, in)
	}()
	var exit *exec.ExitError
	switch err := cmd.Wait(); {
	case err == nil:
		return 0
	case errors.As(err, &exit) && exit.ExitCode() > 0:
		return exit.ExitCode()
	}
	return 255
}

// withoutBootstrap returns a script that skips the startup code which package ssh runs before each
// script. That code starts four processes, which slows down tests with very many scripts. Package
// ssh has its own tests for it.
func withoutBootstrap(mark string, payload int, script string) string {
	return fmt.Sprintf("echo \"%[1]s $$\"; echo %[1]s >&2; kinstall_stdin=%[2]d\nss() { :; }\n%[3]s\n# kinstall_script\n", mark, payload, script)
}

// The type marked is a writer that writes the script's start marker before any other output.
type marked struct {
	w    io.Writer
	mark string
}

func (m *marked) Write(b []byte) (int, error) {
	if m.mark != "" {
		if _, err := io.WriteString(m.w, m.mark); err != nil {
			return 0, err
		}
		m.mark = ""
	}
	return m.w.Write(b)
}

type locked struct{ h *testHost }

func (l *locked) Write(b []byte) (int, error) {
	l.h.mu.Lock()
	defer l.h.mu.Unlock()
	return l.h.output.Write(b)
}

// The method ran returns the scripts run so far, without their input.
func (h *testHost) ran() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]string(nil), h.scripts...)
}

// The method printed returns the output of all scripts so far.
func (h *testHost) printed() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.output.String()
}

func (h *testHost) read(t *testing.T, p string) string {
	t.Helper()
	data, err := os.ReadFile(p)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// stateFile returns the state on the host's disk.
func (h *testHost) stateFile(t *testing.T) fact.State {
	t.Helper()
	data, err := os.ReadFile(h.path(fact.StatePath))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	state, err := fact.ParseState(data)
	if err != nil {
		t.Fatal(err)
	}
	return state
}

// The method leftovers lists the temporary files on the host.
func (h *testHost) leftovers(t *testing.T) []string {
	t.Helper()
	var found []string
	err := filepath.WalkDir(h.dir, func(p string, _ os.DirEntry, err error) error {
		if strings.HasPrefix(filepath.Base(p), ".kinstall.") || strings.HasSuffix(p, ".new") {
			found = append(found, p)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// testFleet is a fleet of testHosts, with its inventory and CAs.
type testFleet struct {
	*fleet.Fleet
	hosts       map[string]*testHost
	inventory   *inventory.Inventory
	authorities *pki.Store
	steps       []plan.Step
	goal        func(*plan.Plan) *plan.Plan // transforms the plan; may be nil
	unlock      func()
}

// newFleet returns a fleet that holds all locks, as apply does.
func newFleet(t *testing.T, options fleet.Options, names ...string) *testFleet {
	t.Helper()
	f := newUnlockedFleet(t, options, names...)
	f.lockAll(t)
	return f
}

// newUnlockedFleet returns a fleet that has not connected yet.
func newUnlockedFleet(t *testing.T, options fleet.Options, names ...string) *testFleet {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "pki")
	store, err := pki.Open(dir, pki.Options{})
	if err != nil {
		t.Fatal(err)
	}
	f := &testFleet{hosts: map[string]*testHost{}, authorities: store}
	f.inventory = &inventory.Inventory{Cluster: inventory.Cluster{Name: "wuxia"}}
	f.inventory.PKI.Dir = dir
	for _, name := range names {
		h := newHost(t)
		f.hosts[name] = h
		f.inventory.Hosts = append(f.inventory.Hosts, inventory.Host{
			Name: name, Address: netip.MustParseAddr(h.Host),
			SSH: inventory.SSH{User: "root", Port: h.Port, KeyFiles: []string{h.ClientKey}, KnownHosts: h.KnownHosts, Timeout: 10 * time.Second},
		})
	}
	f.Fleet = fleet.New(f.inventory, store, options)
	t.Cleanup(func() { f.Close() })
	return f
}

// reconnect simulates a new run of kinstall. It discards all connections and in-memory state; the
// files on the hosts stay.
func (f *testFleet) reconnect(t *testing.T, options fleet.Options) {
	t.Helper()
	f.Close()
	f.Fleet = fleet.New(f.inventory, f.authorities, options)
	f.lockAll(t)
}

func (f *testFleet) lockAll(t *testing.T) {
	t.Helper()
	var names []string
	for _, host := range f.inventory.Hosts {
		names = append(names, host.Name)
	}
	var err error
	if f.unlock, err = f.Lock(t.Context(), names, "apply"); err != nil {
		t.Fatal(err)
	}
}

// step adds a step to the fleet's plan.
func (f *testFleet) step(host string, r resource.Resource, after ...plan.StepID) plan.StepID {
	return f.add(plan.Step{Host: host, Resource: r, After: after})
}

func (f *testFleet) add(s plan.Step) plan.StepID {
	f.steps = append(f.steps, s)
	return s.ID()
}

func (f *testFleet) plan() *plan.Plan {
	p := &plan.Plan{Inventory: f.inventory, Steps: f.steps}
	if f.goal != nil {
		p = f.goal(p)
	}
	return p
}

// survey reads the hosts' state and returns the planned changes, as kinstall plan does.
func (f *testFleet) survey(t *testing.T) *plan.Delta {
	t.Helper()
	p := f.plan()
	observed, err := f.Observe(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	delta := p.Diff(observed)
	for host, err := range delta.Unreachable {
		t.Fatalf("%s: %v", host, err)
	}
	// Ignore preflight problems of the test machine.
	delta.Problems = nil
	return delta
}

// The method everything returns a delta in which each step creates its resource. It does not
// observe the hosts, so it is for tests of the executor alone.
func (f *testFleet) everything(t *testing.T) *plan.Delta {
	t.Helper()
	p := f.plan()
	delta := &plan.Delta{Plan: p, Observed: plan.Observed{Hosts: map[string]plan.Observation{}}}
	for _, s := range p.Steps {
		delta.Items = append(delta.Items, plan.Item{Step: &s, Change: &resource.Change{Action: resource.Create, Record: fact.Record{Digest: "done"}}})
	}
	for name := range f.hosts {
		if _, err := f.Connect(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	return delta
}

// realChecks returns the health checks that the executor would use for its delta.
func realChecks(e *Executor) check.Cluster {
	e.connect(e.delta)
	return e.parts.checks.(check.Cluster)
}

func (f *testFleet) executor() *Executor {
	return &Executor{Fleet: f.Fleet}
}

// mustApply applies a delta and fails the test on any error.
func (f *testFleet) mustApply(t *testing.T, delta *plan.Delta) *Report {
	t.Helper()
	report, err := f.executor().Apply(t.Context(), delta)
	if err != nil {
		t.Fatalf("Apply: %v", err)
	}
	return report
}

// The function changes returns the action of each step, omitting the steps that change nothing.
func changes(delta *plan.Delta) map[plan.StepID]resource.Action {
	found := map[plan.StepID]resource.Action{}
	for _, item := range delta.Items {
		if item.Change.Changes() {
			found[item.Step.ID()] = item.Change.Action
		}
	}
	return found
}

// The function outcomes maps each step of a report to its result.
func outcomes(report *Report) map[plan.StepID]EventKind {
	found := map[plan.StepID]EventKind{}
	for _, r := range report.Results {
		found[r.Item.Step.ID()] = r.Kind
	}
	return found
}

// byRoot returns the ownership that a testHost reports for the files of the current user.
func byRoot(mode uint32) resource.Ownership {
	return resource.Ownership{Mode: mode, Owner: "root", Group: "root"}
}

// needLab leaves a test to the lab level, because it is slow, or needs root or other programs.
func needLab(t *testing.T) {
	t.Helper()
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
}

// needRoot is needLab for a test that needs other users or namespaces.
func needRoot(t *testing.T) {
	t.Helper()
	if needLab(t); os.Getuid() != 0 {
		t.Skip("needs root")
	}
}
