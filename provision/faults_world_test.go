package provision

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/check"
	"github.com/kinstall/kinstall/provision/pki"
)

// faultHosts are the simulated hosts.
var faultHosts = []string{"shaolin", "wudang"}

// patientDial is a generous connection timeout, so that slow machines don't fail the test.
const patientDial = time.Minute

// memberChecks is a fake health check. It decides whether a simulated service is healthy from the
// content of the files that the service was started with.
type memberChecks struct {
	fakeChecks
	hosts map[string]*testHost
}

func (c *memberChecks) WaitAfterChange(_ context.Context, r plan.Rollout, _ check.Processes, _ func(string)) (check.Processes, error) {
	for _, after := range r.After {
		h, member := c.hosts[after.Host], memberUnit
		runs, err := os.ReadFile(h.path("/run/units/" + memberUnit))
		if after.Process.Pod != "" {
			member = faultPod
			runs, err = os.ReadFile(h.path(podManifest))
		}
		if err != nil || !strings.HasPrefix(string(runs), "works") || strings.Contains(string(runs), "does not work") {
			return check.Processes{}, fmt.Errorf("%s on %s runs with %q", member, after.Host, runs)
		}
		if err := h.noteSeen(member); err != nil {
			return check.Processes{}, err
		}
	}
	return check.Processes{}, nil
}

// The type attempt is the input for an apply in a child process.
type attempt struct {
	Hosts     map[string]reachedHost
	PKI       string
	To        version
	Upgrade   bool
	KeepAlive time.Duration
}

type reachedHost struct {
	Dir, Host, ClientKey, KnownHosts string
	Port                             int
}

// attemptVariable is the environment variable with the path of the attempt file.
const attemptVariable = "KINSTALL_TEST_ATTEMPT"

// TestFaultsApply is the child process that TestFaults kills. It is not a test by itself.
func TestFaultsApply(t *testing.T) {
	file := os.Getenv(attemptVariable)
	if file == "" {
		t.Skip("run by TestFaults")
	}
	data, err := os.ReadFile(file)
	var a attempt
	if err == nil {
		err = json.Unmarshal(data, &a)
	}
	if err != nil {
		t.Fatal(err)
	}
	f := &testFleet{hosts: map[string]*testHost{}, inventory: &inventory.Inventory{Cluster: inventory.Cluster{Name: "wuxia"}, PKI: inventory.PKI{Dir: a.PKI}}}
	f.openAuthorities(t)
	for _, name := range faultHosts {
		h := a.Hosts[name]
		f.hosts[name] = hostAt(h.Dir)
		f.inventory.Hosts = append(f.inventory.Hosts, inventory.Host{
			Name: name, Address: netip.MustParseAddr(h.Host),
			SSH: inventory.SSH{User: "root", Port: h.Port, KeyFiles: []string{h.ClientKey}, KnownHosts: h.KnownHosts, Timeout: patientDial},
		})
	}
	if err := f.try(t, a); err != nil {
		t.Fatal(err)
	}
}

// The method try runs an apply with new connections, as a separate kinstall process would.
func (f *testFleet) try(t *testing.T, a attempt) error {
	t.Helper()
	f.connectFor(t, a.KeepAlive)
	defer f.Close()
	_, err := f.applyVersion(t, a.To, a.Upgrade)
	return err
}

// connectFor replaces the fleet's connections with new ones. The new fleet waits for scripts of the
// previous apply that may still be running.
func (f *testFleet) connectFor(t *testing.T, keepAlive time.Duration) {
	t.Helper()
	if f.Fleet != nil {
		f.Close()
	}
	f.Fleet = fleet.New(f.inventory, f.authorities, fleet.Options{
		LockTimeout: time.Minute, RetakeTimeout: 3 * time.Second, KeepAlive: keepAlive, Deadlines: fleet.Deadlines{Lock: time.Minute},
	})
	f.lockAll(t)
}

func (f *testFleet) applyVersion(t *testing.T, v version, upgrade bool) (*Report, error) {
	t.Helper()
	f.describe(t, v)
	e := f.executor()
	e.checks = &memberChecks{hosts: f.hosts}
	if versions[v].program != "" {
		e.Releases = f.releases(t)
	}
	e.Snapshots = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(faultBackup)), nil }
	delta := f.survey(t)
	f.etcdBegins(t, delta)
	if upgrade {
		delta.Upgrade = &plan.Upgrade{}
	}
	return e.Apply(t.Context(), delta)
}

// openAuthorities opens the pki directory as a new process would.
func (f *testFleet) openAuthorities(t *testing.T) {
	t.Helper()
	store, err := pki.Open(f.inventory.PKI.Dir, pki.Options{})
	if err != nil {
		t.Fatal(err)
	}
	f.authorities = store
}

// faultWorld is a set of hosts whose files can be reset to a saved state.
type faultWorld struct {
	*testFleet
	points *failpoints
	from   string // directory with the saved state
	apply  *exec.Cmd

	mu     sync.Mutex
	passed map[string]map[string]bool // for each host and path, every state that the file has during an apply without faults
	// These counters are reset for each injected fault. The field trouble counts all test failures.
	// The field unexpected counts the files in a state that an apply without faults never produces.
	trouble, unexpected int
}

// newFaultWorld returns hosts with version v applied.
func newFaultWorld(t *testing.T, v version) *faultWorld {
	t.Helper()
	needRoot(t)
	w := &faultWorld{testFleet: newUnlockedFleet(t, fleet.Options{}, faultHosts...), from: t.TempDir(), passed: map[string]map[string]bool{}}
	t.Cleanup(func() { w.Close() })
	w.inventory.PKI.Dir = filepath.Join(t.TempDir(), "pki")
	for i := range w.inventory.Hosts {
		w.inventory.Hosts[i].SSH.Timeout = patientDial
	}
	w.openAuthorities(t)
	if err := w.authorities.Create(resource.Authority{Name: "kubernetes", CommonName: "kubernetes", Validity: 24 * time.Hour}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"old", "new"} {
		if err := w.authorities.CreateEncryptionKey(name, []byte(strings.Repeat(name[:1], 32))); err != nil {
			t.Fatal(err)
		}
	}
	for name, h := range w.hosts {
		h.node = name
		h.ownDisk(t)
		h.program(t, "systemctl", systemctl)
		h.program(t, "pidof", pidof)
		h.program(t, "etcdutl", faultEtcdutl)
		h.program(t, "chown", `case $* in *etcd:etcd*) ;; *) exec /bin/chown "$@" ;; esac`)
		for _, name := range []string{"iptables-save", "ip6tables-save", "nft"} { // these commands fail, so a reset finds no firewall rules
			h.program(t, name, "exit 1")
		}
		h.program(t, "ip", `case "$1 $2" in 'link show') exit 1 ;; esac; PATH=/usr/sbin:/sbin:/usr/bin:/bin exec ip "$@"`)
		if versions[v].etcd {
			writeLog(t, h.path(faultEtcdData+faultEtcdLog), 1)
		}
	}
	if v != bare {
		w.connectFor(t, 0)
		if _, err := w.applyVersion(t, v, false); err != nil {
			t.Fatal(err)
		}
		w.Close()
	}
	for name, h := range w.hosts {
		copyTree(t, h.dir, filepath.Join(w.from, name))
	}
	return w
}

// restore resets the hosts' files to the saved state.
func (w *faultWorld) restore(t *testing.T) {
	t.Helper()
	for name, h := range w.hosts {
		// Keep the mount points.
		if out, err := exec.Command("find", h.dir, "-mindepth", "1", "-not", "-path", h.path("/run"), "-delete").CombinedOutput(); err != nil {
			t.Fatalf("find: %v\n%s", err, out)
		}
		copyTree(t, filepath.Join(w.from, name), h.dir)
		for member := range memberFiles {
			if err := h.noteSeen(member); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// errorf reports and counts a failure after a fault.
func (w *faultWorld) errorf(t *testing.T, format string, a ...any) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trouble++
	t.Errorf(format, a...)
}

// The method strike applies a scenario and injects a fault at the given position (boundary) in the
// scripts. If the position is 0, strike injects no fault, and records the hosts' intermediate
// states for comparison. It returns when the apply has ended.
func (w *faultWorld) strike(t *testing.T, s scenario, at int, kind injectedFault) (err error) {
	t.Helper()
	w.Close()
	w.restore(t)
	w.points = &failpoints{on: w.hosts[faultHosts[0]], at: at, fault: func(h *testHost) { kind.inject(t, w, h) }}
	w.points.look = func() {
		w.oneAtATime(t, s)
		if at == 0 {
			w.pass(t)
		}
	}
	for _, h := range w.hosts {
		h.faults = w.points
	}
	if at == 0 {
		w.pass(t)
		defer w.pass(t)
	}
	a := attempt{To: s.to, Upgrade: s.upgrade, KeepAlive: kind.keepAlive}
	if kind.kills {
		err = w.begin(t, a)()
	} else { // this fault does not kill the apply, so run it in the test's own process, which is faster
		f := &testFleet{hosts: w.hosts, inventory: w.inventory}
		f.openAuthorities(t)
		err = f.try(t, a)
	}
	had := w.points.count()
	w.points.disarm()
	if at > had {
		if had == 0 || err != nil && !s.rollsBack {
			t.Fatalf("it ended after %d boundaries, before the fault: %v", had, err)
		}
		// The apply ended before it reached the chosen position, because more steps than usual
		// shared a script. Repeat it with the fault at its last position.
		return w.strike(t, s, had, kind)
	}
	return err
}

// begin starts an apply in a child process. The returned function waits for the process to exit.
func (w *faultWorld) begin(t *testing.T, a attempt) (wait func() error) {
	t.Helper()
	a.Hosts, a.PKI = map[string]reachedHost{}, w.inventory.PKI.Dir
	for name, h := range w.hosts {
		a.Hosts[name] = reachedHost{Dir: h.dir, Host: h.Host, Port: h.Port, ClientKey: h.ClientKey, KnownHosts: h.KnownHosts}
	}
	data, err := json.Marshal(a)
	if err != nil {
		t.Fatal(err)
	}
	file := w.from + ".json"
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
	w.apply = exec.Command(os.Args[0], "-test.run=^TestFaultsApply$", "-test.timeout=10m")
	w.apply.Env = append(os.Environ(), attemptVariable+"="+file)
	var out strings.Builder
	w.apply.Stdout, w.apply.Stderr = &out, &out
	if err := w.apply.Start(); err != nil {
		t.Fatal(err)
	}
	return func() error {
		if err := w.apply.Wait(); err != nil {
			return fmt.Errorf("%w\n%s", err, out.String())
		}
		return nil
	}
}

// The method free waits until a host's lock is free. A host needs a moment to notice that an apply
// was killed.
func (h *testHost) free(t *testing.T) {
	t.Helper()
	file, err := os.Open(h.path(fleet.LockPath))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for {
		if err := unix.Flock(int(file.Fd()), unix.LOCK_EX); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// endsAll waits for all processes on a disconnected host to exit, and reports whether they did.
func (h *testHost) endsAll() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	late := false
	defer time.AfterFunc(time.Minute, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		late = true
		h.ended.Broadcast()
	}).Stop()
	for h.active > 0 && !late {
		h.ended.Wait()
	}
	return h.active == 0
}

// oneAtATime checks that a rolling update changes one host at a time. A service must not be changed
// on one host before it has passed its health check on the other host.
func (w *faultWorld) oneAtATime(t *testing.T, s scenario) {
	if s.from == bare || s.to == leaving || versions[s.to].reset {
		return
	}
	for member := range memberFiles {
		var away []string
		for _, name := range faultHosts {
			if w.hosts[name].away(member) {
				away = append(away, name)
			}
		}
		if len(away) > 1 {
			w.errorf(t, "%s is changed on %v at the same time", member, away)
		}
	}
}

// The function temporary reports whether path is a temporary file. No temporary file may remain at
// the end of a test.
func temporary(path string) bool {
	return strings.HasPrefix(filepath.Base(path), ".kinstall.") || strings.HasSuffix(path, ".new")
}

// The constant nothing is the value recorded for a path that does not exist.
const nothing = "nothing"

// The method pass adds the current state of every file on the hosts to w.passed, the set of states
// that are valid during an apply.
func (w *faultWorld) pass(t *testing.T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	later := len(w.passed) > 0
	for host, tree := range w.trees(t) {
		for path, text := range tree {
			if temporary(path) {
				continue
			}
			if w.passed[host+path] == nil {
				w.passed[host+path] = map[string]bool{nothing: later}
			}
			w.passed[host+path][text] = true
		}
		for path, texts := range w.passed {
			if name, ok := strings.CutPrefix(path, host); ok && tree[name] == "" {
				texts[nothing] = true
			}
		}
	}
}

// findLeftovers fails the test for each file in a state that an apply without faults never
// produces. Examples are a half-written file, and a file that the plan does not mention.
func (w *faultWorld) findLeftovers(t *testing.T, here string) {
	t.Helper()
	trees := w.trees(t)
	for host, tree := range trees {
		for path, text := range tree {
			if !temporary(path) && !w.passed[host+path][text] {
				w.unexpected++
				w.errorf(t, "%s: %s on %s is %q", here, path, host, text)
			}
		}
	}
	for path, texts := range w.passed {
		host, name, _ := strings.Cut(path, "/")
		if name != "" && trees[host]["/"+name] == "" && !texts[nothing] {
			w.unexpected++
			w.errorf(t, "%s: /%s on %s is gone", here, name, host)
		}
	}
}

func (w *faultWorld) trees(t *testing.T) map[string]map[string]string {
	t.Helper()
	found := map[string]map[string]string{}
	for name, h := range w.hosts {
		found[name] = h.tree(t)
	}
	return found
}

var uploadDirectory = regexp.MustCompile(`/var/tmp/kinstall\.upload-7c1e9b\.[A-Za-z0-9]{10}`)

// The method tidy removes the upload directories that a killed apply left behind. It also clears
// the recorded script output.
func (w *faultWorld) tidy(t *testing.T) {
	for _, h := range w.hosts {
		for _, dir := range uploadDirectory.FindAllString(h.printed(), -1) {
			if err := os.RemoveAll(dir); err != nil {
				t.Error(err)
			}
		}
		h.mu.Lock()
		h.output.Reset()
		h.scripts = nil
		h.mu.Unlock()
	}
}
