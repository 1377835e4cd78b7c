package provision

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/pki"
)

// addonWorld is a test cluster for add-ons. It runs a real API server and etcd on the loopback
// interface, and kinstall reaches them through an in-process SSH server. The cluster has no
// controllers and no nodes, so pods never start. Package e2e tests add-ons with running pods.
type addonWorld struct {
	dir     string // the inventory's directory
	address string
	host    *testHost
	store   *pki.Store
	mirror  components.Mirror
	options fleet.Options
	blocks  string // the inventory's addon blocks
}

// failer is a *testing.T or a *rapid.T.
type failer interface {
	Helper()
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

func must[T any](t failer) func(T, error) T {
	return func(value T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatalf("%v", err)
		}
		return value
	}
}

func newAddonWorld(t *testing.T) *addonWorld {
	t.Helper()
	if needLab(t); runtime.GOOS+"/"+runtime.GOARCH != "linux/amd64" {
		t.Skip("needs Linux on amd64")
	}
	w := &addonWorld{dir: t.TempDir(), host: newHost(t), address: fmt.Sprintf("127.%d.%d.2", 1+rand.IntN(250), rand.IntN(250))}
	mirror, err := w.builder(t).Build(t.Context())
	if err != nil && os.Getenv("KINSTALL_E2E") != "required" {
		t.Skipf("the lab's components can't be built here: %v", err)
	}
	w.mirror = must[components.Mirror](t)(mirror, err)
	w.store = must[*pki.Store](t)(pki.Open(filepath.Join(w.dir, "pki"), pki.Options{}))
	inv := w.inventory(t)
	if err := w.store.Create(plan.NewAuthority(inv, plan.AuthorityKubernetes)); err != nil {
		t.Fatal(err)
	}
	issue := func(spec resource.Certificate) (certificate, key []byte) {
		spec.Authority, spec.Validity, spec.Key = plan.AuthorityKubernetes, 24*time.Hour, resource.KeyAlgorithm(inv.PKI.KeyAlgorithm)
		certificate, key, err := w.store.Issue(t.Context(), spec)
		if err != nil {
			t.Fatal(err)
		}
		return certificate, key
	}
	ca := w.store.Certificate(plan.AuthorityKubernetes)
	certificate, key := issue(resource.Certificate{CommonName: "kube-apiserver", Server: true, DNSNames: []string{"kubernetes.default.svc"}, Addresses: []string{w.address}})
	w.put(t, "ca.crt", string(ca), "server.crt", string(certificate), "server.key", string(key))
	certificate, key = issue(resource.Certificate{CommonName: "admin", Client: true, Organization: []string{"system:masters"}})
	w.put(t, "admin.conf", string(pki.Kubeconfig("test", "https://"+net.JoinHostPort(w.address, "6443"), "", "", ca, certificate, key)))

	if err := w.mirror.ExtractPrograms(w.dir); err != nil {
		t.Fatal(err)
	}
	client, peer := "http://"+w.address+":2379", "http://"+w.address+":2380"
	w.start(t, "./etcd", "--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
		"--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer, "--unsafe-no-fsync")
	w.start(t, "./kube-apiserver", "--etcd-servers", client, "--bind-address", w.address, "--advertise-address", w.address,
		"--tls-cert-file", "server.crt", "--tls-private-key-file", "server.key", "--client-ca-file", "ca.crt",
		"--service-account-issuer", "https://kubernetes.default.svc", "--service-account-key-file", "server.crt", "--service-account-signing-key-file", "server.key",
		"--service-cluster-ip-range", "10.96.0.0/16", "--disable-admission-plugins", "ServiceAccount", "--allow-privileged", "--endpoint-reconciler-type", "none")
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(300 * time.Millisecond) {
		if out, err := w.command(w.kubernetes("kubectl"), "get", "--raw", "/readyz").CombinedOutput(); err == nil {
			break
		} else if t.Failed() || time.Now().After(deadline) {
			t.Fatalf("the API server is not ready: %s", out)
		}
	}
	w.apply(t) // writes the host's state file, which marks the host as installed
	return w
}

func (w *addonWorld) builder(t *testing.T) *components.Builder {
	return &components.Builder{CacheDir: must[string](t)(components.DefaultCacheDir()), Versions: components.Default(), Log: t.Logf}
}

func (w *addonWorld) kubernetes(file string) string {
	return filepath.Join(w.mirror.Dir, "dl.k8s.io/release/v"+components.Default().Kubernetes+"/bin/linux/amd64", file)
}

func (w *addonWorld) command(name string, args ...string) *exec.Cmd {
	command := exec.Command(name, args...)
	command.Dir, command.Env = w.dir, []string{"HOME=" + w.dir, "KUBECONFIG=admin.conf", "PATH=" + os.Getenv("PATH")}
	return command
}

// start runs a server until the test ends. If it exits earlier, the test fails with its log.
func (w *addonWorld) start(t *testing.T, name string, args ...string) {
	t.Helper()
	var log bytes.Buffer
	command := w.command(name, args...)
	command.Stderr = &log
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		if err := command.Wait(); t.Context().Err() == nil {
			t.Errorf("%s: %v\n%s", name, err, log.Bytes()[max(0, log.Len()-2000):])
		}
	}()
	t.Cleanup(func() {
		_ = command.Process.Kill()
		<-exited
	})
}

func (w *addonWorld) run(t failer, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	command := w.command(name, args...)
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", filepath.Base(name), strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (w *addonWorld) kubectl(t failer, args string, more ...string) string {
	t.Helper()
	return w.run(t, w.kubernetes("kubectl"), append(strings.Fields(args), more...)...)
}

// helm runs the real helm command.
func (w *addonWorld) helm(t *testing.T, args string) string {
	t.Helper()
	must[components.Mirror](t)(w.builder(t).BuildHelm(t.Context()))
	return w.run(t, filepath.Join(w.mirror.Dir, components.Helm), strings.Fields(args)...)
}

// The method put writes files. Its arguments alternate between a file name and that file's content.
func (w *addonWorld) put(t failer, files ...string) {
	t.Helper()
	for pair := range slices.Chunk(files, 2) {
		path := filepath.Join(w.dir, pair[0])
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if err == nil {
			err = os.WriteFile(path, []byte(pair[1]), 0o600)
		}
		if err != nil {
			t.Fatalf("%v", err)
		}
	}
}

// The method chart writes a chart with one template, and returns an addon block for it. The
// namespace has the same name as the chart.
func (w *addonWorld) chart(t failer, name, template string, attributes ...string) string {
	t.Helper()
	w.put(t, name+"/Chart.yaml", "apiVersion: v2\nname: "+name+"\nversion: 1.0.0\n", name+"/templates/all.yaml", template)
	return fmt.Sprintf("addon %[1]q {\nchart = %[1]q\nnamespace = %[1]q\n%s\n}\n", name, strings.Join(attributes, "\n"))
}

// The method manifest writes a manifest, and returns an addon block for it.
func (w *addonWorld) manifest(t failer, name, content string, attributes ...string) string {
	t.Helper()
	w.put(t, name+".yaml", content)
	return fmt.Sprintf("addon %[1]q {\nmanifests = [\"%[1]s.yaml\"]\n%s\n}\n", name, strings.Join(attributes, "\n"))
}

func (w *addonWorld) inventory(t failer) *inventory.Inventory {
	t.Helper()
	w.put(t, "inventory.hcl", fmt.Sprintf("cluster \"wuxia\" {\nversion = %q\n}\nnetwork \"external\" {}\nhost \"emei\" {\naddress = \"192.0.2.1\"\nroles = [\"etcd\", \"control-plane\"]\n}\n%s", components.Default().Kubernetes, w.blocks))
	inv, _, diags := inventory.Load(filepath.Join(w.dir, "inventory.hcl"), inventory.Options{})
	if diags.HasErrors() {
		t.Fatalf("%v", diags)
	}
	return inv
}

// The method plan connects, takes the locks and computes the delta, as `kinstall apply` does. The
// delta includes only the add-ons' steps.
func (w *addonWorld) plan(t failer) (*plan.Delta, *fleet.Fleet) {
	t.Helper()
	inv, files, digests := w.inventory(t), map[string][]byte{}, map[string]string{}
	for _, path := range plan.OperatorFiles(inv) {
		files[path], _ = os.ReadFile(path) // ignore the error for a chart, which is a directory
	}
	for _, r := range plan.Releases(inv) {
		digests[r.Location] = resource.SHA256(nil)
	}
	whole, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, digests), nil, w.store, files)
	if diags.HasErrors() {
		t.Fatalf("%v", diags)
	}
	inv.Hosts[0].Address, inv.Hosts[0].Roles = netip.MustParseAddr(w.address), []string{inventory.RoleMaster}
	inv.Hosts[0].SSH = inventory.SSH{Address: w.host.Host, User: "root", Port: w.host.Port, KeyFiles: []string{w.host.ClientKey}, KnownHosts: w.host.KnownHosts, Timeout: 10 * time.Second}
	p := &plan.Plan{Inventory: inv, Steps: []plan.Step{{Host: "emei", Resource: resource.Directory{Path: "/var/lib/kinstall", Ownership: resource.Ownership{Mode: 0o700}}}}}
	kept := map[plan.StepID]bool{}
	for _, s := range whole.Steps {
		if s.Block == "addon" {
			s.After = slices.DeleteFunc(s.After, func(id plan.StepID) bool { return !kept[id] })
			kept[s.ID()], p.Steps = true, append(p.Steps, s)
		}
	}
	f := fleet.New(inv, w.store, w.options)
	must[func()](t)(f.Lock(context.Background(), p.Hosts(), "apply"))
	observed := must[plan.Observed](t)(f.Observe(context.Background(), p))
	if observed.ClusterErr != nil {
		t.Fatalf("%v", observed.ClusterErr)
	}
	d := p.Diff(observed)
	for _, problem := range d.Problems {
		if strings.HasPrefix(problem.Summary, "release:") || strings.HasPrefix(problem.Summary, "object:") {
			t.Fatalf("%s", problem.Summary)
		}
	}
	d.Problems = nil // ignore preflight problems of the test machine
	return d, f
}

// The function outputs renders a plan in every output format and returns the concatenated text.
func outputs(t failer, d *plan.Delta) string {
	t.Helper()
	var all bytes.Buffer
	for _, name := range render.FormatNames() {
		format, _ := render.Lookup(name)
		if err := format.Write(&all, render.NewDocument(d), render.Options{Width: 1000, Verbose: true}); err != nil {
			t.Fatalf("%v", err)
		}
	}
	file := must[saved.Plan](t)(saved.New("test", "inventory.hcl", saved.Options{}, nil, d, make([]byte, 16)))
	return all.String() + string(must[[]byte](t)(file.Encode()))
}

func text(d *plan.Delta) string {
	var b strings.Builder
	_ = render.Text(&b, render.NewDocument(d), render.Options{Width: 1000, Verbose: true}) // a Builder does not fail
	return b.String()
}

// The method try computes a plan and applies it. It returns the plan and the apply's error.
func (w *addonWorld) try(ctx context.Context, t failer, notify func(Event)) (*plan.Delta, error) {
	t.Helper()
	d, f := w.plan(t)
	defer f.Close()
	_, err := (&Executor{Fleet: f, Notify: notify}).Apply(ctx, d)
	return d, err
}

// apply applies the given addon blocks and returns the plan. The apply must succeed, and a second
// plan must be empty.
func (w *addonWorld) apply(t failer, blocks ...string) *plan.Delta {
	t.Helper()
	w.blocks = strings.Join(blocks, "")
	d, err := w.try(context.Background(), t, nil)
	if err != nil || len(d.BlockedAddons) > 0 {
		t.Fatalf("%v\n%s", err, text(d))
	}
	if again := w.look(t, blocks...); again.Summary().Cluster > 0 || len(again.BlockedAddons) > 0 {
		t.Errorf("the second plan is not empty:\n%s", text(again))
	}
	return d
}

// The method look computes the plan for the given addon blocks without applying it.
func (w *addonWorld) look(t failer, blocks ...string) *plan.Delta {
	t.Helper()
	w.blocks = strings.Join(blocks, "")
	d, f := w.plan(t)
	f.Close()
	return d
}

// The function shows checks that a plan's text contains the wanted strings.
func shows(t failer, d *plan.Delta, wanted ...string) {
	t.Helper()
	printed := text(d)
	for _, want := range wanted {
		if !strings.Contains(strings.Join(strings.Fields(printed), " "), want) {
			t.Errorf("the plan lacks %q:\n%s", want, printed)
		}
	}
}

func (w *addonWorld) expect(t failer, want, args string, more ...string) {
	t.Helper()
	if got := w.kubectl(t, args, more...); got != want {
		t.Errorf("kubectl %s %s: %q, want %q", args, strings.Join(more, " "), got, want)
	}
}

// needHelm leaves a test to the target that builds the helm command.
func needHelm(t *testing.T) {
	t.Helper()
	if parts := strings.Split(os.Getenv("KINSTALL_TESTS"), ","); !slices.Contains(parts, "addons") && !slices.Contains(parts, "all") {
		t.Skip("part of make test-addons")
	}
}
