// Package e2e tests kinstall on real machines, with real sshd, systemd, etcd, containerd, kubelets
// and API servers. Package lab boots the machines, and package components builds the binaries.
//
// If the lab cannot run, the tests are skipped with a reason. With KINSTALL_E2E=required (as in
// CI), they fail instead.
package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/e2e/lab"
	"github.com/kinstall/kinstall/plan/inventory"
)

// world is the environment of one end-to-end test: a lab with machines, and a working directory
// with an inventory.
type world struct {
	lab        *lab.Lab
	dir        string // holds the inventory, pki/ and the lock file
	inventory  string // path of the inventory file
	kinstall   string // path of the kinstall binary
	mirror     components.Mirror
	kubeconfig string
	outside    string // URL of a server outside of the cluster, if there is one
	hosts      string // file that replaces /etc/hosts for kinstall and kubectl; "" to use the real one
}

// preparedDir is the temporary directory that prepared() creates. It is "" before the first call.
var preparedDir string

// The function `prepared` builds the artifact mirror and the kinstall binary once per process. All
// tests share them.
var prepared = sync.OnceValues(func() (world, error) {
	cache, err := components.DefaultCacheDir()
	if err != nil {
		return world{}, err
	}
	builder := components.Builder{CacheDir: cache, Versions: components.Default(), Log: func(format string, args ...any) {
		fmt.Fprintf(os.Stderr, format+"\n", args...)
	}}
	mirror, err := builder.Build(context.Background())
	if err != nil {
		return world{}, err
	}
	dir, err := os.MkdirTemp("", "kinstall-e2e-*")
	if err != nil {
		return world{}, err
	}
	preparedDir = dir
	// Copy the toolbox image, because tests in another checkout may replace it in the shared
	// mirror.
	toolbox, err := os.ReadFile(filepath.Join(mirror.Dir, strings.Replace(components.Toolbox, ":", "/", 1)+".tar"))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, toolboxFile), toolbox, 0o644)
	}
	if err != nil {
		return world{}, err
	}
	binary := filepath.Join(dir, "kinstall")
	build := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", binary, "github.com/kinstall/kinstall/cmd/kinstall")
	if other := os.Getenv("KINSTALL_E2E_BINARY"); other != "" {
		build = exec.Command("cp", other, binary)
	}
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return world{}, fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	return world{kinstall: binary, mirror: mirror}, nil
})

// buildPrevious adds the versions of Kubernetes and etcd that upgrade tests start from to the shared
// mirror.
func buildPrevious(t *testing.T) {
	t.Helper()
	v := components.Default()
	v.Kubernetes, v.Etcd = components.Previous().Kubernetes, components.Previous().Etcd
	buildVersions(t, v)
}

func buildVersions(t *testing.T, v components.Versions) {
	t.Helper()
	needLab(t)
	cache, err := components.DefaultCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	builder := components.Builder{CacheDir: cache, Versions: v, Log: t.Logf}
	if _, err := builder.Build(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// pinPreviousEtcd adds an etcd block to the inventory that selects the previous etcd version, and
// returns the block. This is needed because the mirror lacks the etcd version that the previous
// Kubernetes version uses by default.
func (w *world) pinPreviousEtcd(t *testing.T) string {
	t.Helper()
	block := fmt.Sprintf("etcd {\n  version = %q\n}\n\n", components.Previous().Etcd)
	w.edit(t, `network "routes"`, block+`network "routes"`)
	return block
}

// partOf assigns a test to a group of long tests. The test is skipped unless the comma-separated
// list in KINSTALL_TESTS contains the group's name or "all". `make test-NAME` and `make test-all`
// set that variable.
func partOf(t *testing.T, part string) {
	t.Helper()
	if wanted := strings.Split(os.Getenv("KINSTALL_TESTS"), ","); !slices.Contains(wanted, part) && !slices.Contains(wanted, "all") {
		t.Skip("part of make test-" + part)
	}
}

// toolboxFile is the file name of the toolbox image archive, which is stored next to each test
// inventory.
const toolboxFile = "toolbox.tar"

func TestMain(m *testing.M) {
	code := m.Run()
	// Do not call prepared() here. It would build the mirror and the binary even if no test needed
	// them.
	if preparedDir != "" {
		os.RemoveAll(preparedDir)
	}
	os.Exit(code)
}

// Inventory fragments that the tests share.
const (
	operatorPart   = "testdata/operator.hcl"
	containersPart = "testdata/sandbox-containers.hcl"
	nodesPart      = "testdata/sandbox-nodes.hcl"
)

// The function `kubernetes` returns the paths of the inventory fragments for a test cluster. The
// argument names the cluster's own fragment in testdata. The other fragments hold the shared
// settings that Kubernetes nodes need in the lab.
func kubernetes(story string) []string {
	return []string{"testdata/" + story + ".hcl", operatorPart, containersPart, nodesPart}
}

// newWorld concatenates the fragments into an inventory and boots fresh machines for it. The
// machines are removed when the test ends. If KINSTALL_E2E_KEEP is set, they are kept after a
// failure.
func newWorld(t *testing.T, name string, parts ...string) *world {
	t.Helper()
	return newMixedWorld(t, name, nil, parts...)
}

// newMixedWorld is like newWorld, but can set the operating system release of individual machines.
func newMixedWorld(t *testing.T, name string, releases map[string]string, parts ...string) *world {
	t.Helper()
	w := newEmptyWorld(t, name, parts...)
	machines := w.machines(t)
	for i := range machines {
		machines[i].Release = releases[machines[i].Name]
	}
	if err := w.lab.Up(t.Context(), machines); err != nil {
		t.Fatal(err)
	}
	return w
}

// newEmptyWorld is like newWorld, but boots no machine.
func newEmptyWorld(t *testing.T, name string, parts ...string) *world {
	t.Helper()
	needLab(t)
	// Each test and checkout has its own lab, so that it never removes the machines of `make lab`
	// or of another test run.
	l, err := lab.Open(lab.NameFor(name, "."))
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Supported(); err != nil {
		if os.Getenv("KINSTALL_E2E") == "required" {
			t.Fatalf("the lab can't run here: %v", err)
		}
		t.Skipf("the lab can't run here: %v", err)
	}
	shared, err := prepared()
	if err != nil {
		t.Fatal(err)
	}
	w := shared
	w.lab = l
	w.lab.Progress = os.Stderr
	w.dir = t.TempDir()
	w.inventory = filepath.Join(w.dir, "inventory.hcl")
	var content [][]byte
	for _, part := range parts {
		text, err := os.ReadFile(part)
		if err != nil {
			t.Fatal(err)
		}
		content = append(content, text)
	}
	w.write(t, string(bytes.Join(content, []byte("\n"))))

	if err := os.Link(filepath.Join(filepath.Dir(w.kinstall), toolboxFile), filepath.Join(w.dir, toolboxFile)); err != nil {
		t.Fatal(err)
	}

	ctx := t.Context()
	if err := l.Down(ctx); err != nil { // clean up after an aborted run
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if os.Getenv("KINSTALL_E2E_KEEP") != "" && t.Failed() {
			t.Logf("machines of lab %s kept (bin/lab -name %s status); the inventory was copied to %s", l.Name(), l.Name(), w.keep())
			return
		}
		// Cut the power instead of waiting for a clean shutdown, because the disks are deleted
		// anyway.
		ctx := context.Background()
		machines, err := l.Status()
		for _, m := range machines {
			err = errors.Join(err, l.Stop(ctx, m.Name))
		}
		if err := errors.Join(err, l.Down(ctx)); err != nil {
			t.Errorf("lab down: %v", err)
		}
	})
	return &w
}

func (w *world) keep() string {
	dir, err := os.MkdirTemp("", "kinstall-kept-*")
	if err == nil {
		err = exec.Command("cp", "-a", w.dir+"/.", dir).Run() // kinstall refuses a pki/ without its modes
	}
	if err != nil {
		return err.Error()
	}
	return dir
}

// write replaces the inventory.
func (w *world) write(t *testing.T, content string) {
	t.Helper()
	if err := os.WriteFile(w.inventory, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// edit replaces text in the inventory. The test fails if the old text is missing.
func (w *world) edit(t *testing.T, old, replacement string) {
	t.Helper()
	content, err := os.ReadFile(w.inventory)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(content), old) {
		t.Fatalf("the inventory does not contain %q", old)
	}
	w.write(t, strings.Replace(string(content), old, replacement, 1))
}

// load reads the inventory as kinstall does.
func (w *world) load(t *testing.T) *inventory.Inventory {
	t.Helper()
	env := append(os.Environ(), "KINSTALL_VAR_lab="+w.lab.OperatorDir(), "KINSTALL_VAR_mirror="+w.mirror.Dir)
	inv, _, diags := inventory.Load(w.inventory, inventory.Options{Env: env})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return inv
}

// machines returns a lab machine for each host in the inventory.
func (w *world) machines(t *testing.T) []lab.Machine {
	t.Helper()
	var machines []lab.Machine
	for _, host := range w.load(t).Hosts {
		machines = append(machines, lab.Machine{Name: host.Name, Address: host.Address, AddressV6: host.AddressV6, SecondCable: host.TunnelAddress.IsValid()})
	}
	return machines
}

// result is the output and exit code of a program on the simulated workstation.
type result struct {
	stdout, stderr string
	code           int
	elapsed        time.Duration
}

func (r result) String() string {
	return fmt.Sprintf("exit code %d after %s\n--- stdout\n%s\n--- stderr\n%s", r.code, r.elapsed.Round(time.Millisecond), r.stdout, r.stderr)
}

// exec runs a program on the simulated workstation.
func (w *world) exec(t *testing.T, argv ...string) result {
	t.Helper()
	return w.execContext(t.Context(), t, argv...)
}

func (w *world) execContext(ctx context.Context, t *testing.T, argv ...string) result {
	t.Helper()
	if w.hosts != "" {
		argv = append([]string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, w.hosts}, argv...)
	}
	command := w.lab.Exec(ctx, argv...)
	command.Dir = w.dir
	var stdout, stderr bytes.Buffer
	command.Stdout, command.Stderr = &stdout, &stderr
	begin := time.Now()
	err := command.Run()
	r := result{stdout: stdout.String(), stderr: stderr.String(), elapsed: time.Since(begin)}
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		r.code = exit.ExitCode()
	case err != nil:
		t.Fatalf("%s: %v", strings.Join(argv, " "), err)
	}
	return r
}

// run runs kinstall and returns the result, regardless of the exit code.
func (w *world) run(t *testing.T, args ...string) result {
	t.Helper()
	return w.exec(t, append([]string{w.kinstall}, args...)...)
}

// mustRun runs kinstall and expects exit code 0.
func (w *world) mustRun(t *testing.T, args ...string) result {
	t.Helper()
	r := w.run(t, args...)
	if r.code != 0 {
		t.Fatalf("kinstall %s: %s", strings.Join(args, " "), r)
	}
	return r
}

// apply applies the inventory.
func (w *world) apply(t *testing.T, args ...string) result {
	t.Helper()
	return w.mustRun(t, append([]string{"apply", "-yes", w.inventory}, args...)...)
}

// ssh runs a command on a machine and expects success.
func (w *world) ssh(t *testing.T, machine, command string) string {
	t.Helper()
	ssh := w.lab.SSH(t.Context(), machine, command)
	var stdout, stderr bytes.Buffer
	ssh.Stdout, ssh.Stderr = &stdout, &stderr
	if err := ssh.Run(); err != nil {
		t.Fatalf("%s: %s: %v\n%s%s", machine, command, err, stdout.String(), stderr.String())
	}
	return strings.TrimSpace(stdout.String())
}

// The method `unchanged` fails the test unless `kinstall plan` finds nothing to do.
func (w *world) unchanged(t *testing.T, flags ...string) {
	t.Helper()
	if r := w.run(t, append([]string{"plan", "-detailed-exitcode", w.inventory}, flags...)...); r.code != 0 {
		t.Errorf("a plan finds something to do: %s", r)
	}
}

// The method `settles` waits until a plan finds nothing to do.
func (w *world) settles(t *testing.T, limit time.Duration, when string) {
	t.Helper()
	eventually(t, limit, "nothing to do "+when, func() string {
		if r := w.run(t, "plan", "-detailed-exitcode", w.inventory); r.code != 0 {
			return r.String()
		}
		return ""
	})
}

// administrator returns the path of the admin kubeconfig, and creates the file on first use.
func (w *world) administrator(t *testing.T) string {
	t.Helper()
	if w.kubeconfig == "" {
		w.kubeconfig = filepath.Join(w.dir, "admin.conf")
		w.mustRun(t, "kubeconfig", "-force", "-out", w.kubeconfig, w.inventory)
	}
	return w.kubeconfig
}

// kubectl runs kubectl with the admin kubeconfig, through the load balancer.
func (w *world) kubectl(t *testing.T, args ...string) result {
	t.Helper()
	return w.kubectlContext(t.Context(), t, args...)
}

func (w *world) kubectlContext(ctx context.Context, t *testing.T, args ...string) result {
	t.Helper()
	kubectl := filepath.Join(w.mirror.Dir, "dl.k8s.io/release/v"+components.Default().Kubernetes+"/bin/linux/amd64/kubectl")
	timeout := "5s"
	if slices.Contains(args, "-f") { // kubectl downloads the OpenAPI document, which a new API server must first build
		timeout = "30s"
	}
	return w.execContext(ctx, t, append([]string{kubectl, "--kubeconfig", w.administrator(t), "--request-timeout=" + timeout}, args...)...)
}

func (w *world) mustKubectl(t *testing.T, args ...string) string {
	t.Helper()
	r := w.kubectl(t, args...)
	if r.code != 0 {
		t.Fatalf("kubectl %s: %s", strings.Join(args, " "), r)
	}
	return strings.TrimSpace(r.stdout)
}

// onEachNode returns a DaemonSet that runs a toolbox command on every node, including control-plane
// nodes. The caller may append container fields.
func onEachNode(name, command string) string {
	return strings.NewReplacer("NAME", name, "COMMAND", command).Replace(`apiVersion: apps/v1
kind: DaemonSet
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      containers:
      - name: toolbox
        image: kinstall.example/toolbox:1
        imagePullPolicy: IfNotPresent
        command: COMMAND
`)
}

// create applies a manifest.
func (w *world) create(t *testing.T, manifest string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "manifest.yaml")
	if err := os.WriteFile(file, []byte(manifest), 0o644); err != nil {
		t.Fatal(err)
	}
	w.mustKubectl(t, "apply", "-f", `"`+file+`"`) // kubectl parses the value as CSV, and the test's name may have commas
}

// The function `eventually` polls condition() until it returns "", and returns the time that this
// took. The test fails when the time limit is exceeded. While the condition is not met, condition()
// must return a non-empty description. Don't return only a program's output, because empty output
// would count as success.
func eventually(t *testing.T, limit time.Duration, what string, condition func() string) time.Duration {
	t.Helper()
	begin := time.Now()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for {
		seen := condition()
		if seen == "" {
			return time.Since(begin)
		}
		if time.Since(begin) > limit {
			t.Fatalf("%s: not within %s: %s", what, limit, seen)
		}
		<-tick.C
	}
}

var signs = regexp.MustCompile(`(?m)^  ([+~±↻?-]) (\S+) ((?:\S+, )*\S+)`)

// The function `changed` lists the resources that a printed plan changes. Each entry has the form
// "HOST SIGN KIND NAME".
func changed(printed string) []string {
	var all, hosts []string
	for line := range strings.SplitSeq(strings.ReplaceAll(printed, "\n#   ", " "), "\n") {
		if rest, ok := strings.CutPrefix(line, "# host "); ok {
			_, others, _ := strings.Cut(rest, "the same on ")
			others, _, _ = strings.Cut(others, " (")
			hosts = append(strings.Fields(rest)[:1], strings.Fields(strings.ReplaceAll(others, ",", ""))...)
		} else if strings.HasPrefix(line, "# ") {
			hosts = []string{strings.TrimPrefix(line, "# ")}
		}
		if m := signs.FindStringSubmatch(line); m != nil {
			for _, host := range hosts {
				for name := range strings.SplitSeq(m[3], ", ") {
					all = append(all, fmt.Sprintf("%s %s %s %s", host, m[1], m[2], name))
				}
			}
		}
	}
	return all
}

// chapter is a subtest that depends on the earlier subtests. The function tell runs chapters in
// order and stops at the first failure.
type chapter struct {
	name string
	test func(*testing.T)
}

func tell(t *testing.T, story []chapter) {
	for _, c := range story {
		if !t.Run(c.name, c.test) {
			return
		}
	}
}

// needLab leaves a test to the lab level, because it is slow, or needs root or other programs.
func needLab(t *testing.T) {
	t.Helper()
	if os.Getenv("KINSTALL_TESTS") == "" && os.Getenv("KINSTALL_E2E") != "required" {
		t.Skip("part of make test-lab")
	}
}
