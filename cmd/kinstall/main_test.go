package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/cmd/internal/terminal"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/release"
	"github.com/kinstall/kinstall/provision/ssh"
)

var update = flag.Bool("update", false, "rewrite golden files")

const labInventory = `cluster "wuxia" {
  version  = var.version
  endpoint = "kubernetes.default.svc:8443"
}

variable "version" {
  default = "1.36.3"
}

ssh {
  key_file = "~/.ssh/id_ed25519"
}

load_balancer "nginx" {
  hosts = ["emei"]
}

host "shaolin" {
  address = "10.27.53.32"
  roles   = ["etcd", "master"]
}

host "wudang" {
  address = "10.24.138.208"
  roles   = ["etcd", "master"]
}

host "emei" {
  address = "10.27.52.72"
  roles   = ["etcd", "master"]
}

host "huashan" {
  address = "10.27.52.80"
  roles   = ["worker"]
}
`

// testHarness runs the program with a fake fleet.
type testHarness struct {
	t        *testing.T
	console  terminal.Console
	out, err lockedBuffer
	signals  chan os.Signal
	fleet    *fakeFleet
	options  fleet.Options
	restored provision.Snapshots // the snapshots that a restore passed to the fleet
	inv      *inventory.Inventory
	login    pipeline.Login   // the identity of the last requested kubeconfig
	changes  bool             // if true, a file is missing on emei
	stage    resource.Stage   // the stage of a CA rotation
	edit     func(*plan.Plan) // if set, changes the plan and the fake fleet's observations
	load     func(string, inventory.Options) (*inventory.Inventory, *inventory.Lock, hcl.Diagnostics)
}

func newTestHarness(t *testing.T) *testHarness {
	t.Helper()
	t.Chdir(t.TempDir())
	write(t, "lab.hcl", labInventory)
	th := &testHarness{t: t, signals: make(chan os.Signal, 2), changes: true}
	th.fleet = &fakeFleet{}
	clock := time.Date(2026, 3, 14, 9, 26, 53, 0, time.UTC)
	th.console = terminal.Console{
		In: strings.NewReader(""), Out: &th.out, Err: &th.err,
		Size:    func() (int, int, error) { return 0, 0, errors.New("not a terminal") },
		Environ: []string{"TERM=xterm", "HOME=" + t.TempDir()},
		Now:     func() time.Time { return clock },
	}
	return th
}

// run executes a command line and returns the exit code.
func (th *testHarness) run(args ...string) int {
	th.t.Helper()
	th.out.Reset()
	th.err.Reset()
	if th.load == nil {
		th.load = inventory.Load
	}
	b := backend{Backend: pipeline.Backend{Load: th.load, Check: pipeline.Check, Kubeconfig: func(_ context.Context, inv *inventory.Inventory, _ pipeline.Passphrase, who pipeline.Login, checkPKI func(*plan.Plan) error) ([]byte, error) {
		th.login = who
		if err := checkPKI(plan.PKIPlan(inv, nil)); err != nil {
			return nil, err
		}
		return []byte("kubeconfig of " + inv.Cluster.Name + "\n"), nil
	}}}
	b.Connect = func(*inventory.Inventory) pipeline.Connector {
		return func(fleet.Options, provision.Snapshots) pipeline.Fleet { return th.fleet }
	}
	b.bundle = func(_ context.Context, inv *inventory.Inventory, _ *inventory.Lock, into *bundleDir) error {
		if inv.Artifacts.Source == into.dir {
			return errors.New("it would be filled from itself")
		}
		for i := range 12 {
			into.files[fmt.Sprint(i)] = i < 3
		}
		var err error
		into.store, err = release.New(release.Config{CacheDir: th.t.TempDir()})
		return err
	}
	b.Prepare = func(_ context.Context, inv *inventory.Inventory, _ *inventory.Lock, _ pipeline.Passphrase, rotate string) (*pipeline.Prepared, hcl.Diagnostics, error) {
		th.inv = inv
		p := th.plan(inv)
		if th.edit != nil {
			th.edit(p)
		}
		if rotate != "" {
			p.Steps = append(p.Steps, plan.Step{Host: plan.Operator, Resource: resource.Authority{Name: rotate, Exists: true, Stage: th.stage}})
		}
		return &pipeline.Prepared{Plan: p, Connect: func(o fleet.Options, snapshots provision.Snapshots) pipeline.Fleet {
			th.options, th.restored = o, snapshots
			return th.fleet
		}}, nil, nil
	}
	b.PrepareStatus = func(ctx context.Context, inv *inventory.Inventory, lock *inventory.Lock, secret pipeline.Passphrase) (*pipeline.Prepared, hcl.Diagnostics, error) {
		return b.Prepare(ctx, inv, lock, secret, "")
	}
	b.PrepareReset = func(inv *inventory.Inventory, how resource.Reset, _ pipeline.Passphrase) (*pipeline.Prepared, error) {
		th.plan(inv)
		for _, o := range th.fleet.observed.Hosts {
			if o.Err == nil {
				addOriginals(o)
			}
		}
		return &pipeline.Prepared{Plan: plan.Dismantle(inv, how), Connect: func(fleet.Options, provision.Snapshots) pipeline.Fleet { return th.fleet }}, nil
	}
	return run(th.console, b, th.signals, args)
}

// The method plan returns a plan in which each host has one file and one unit that reads the file.
// It also sets the host state that the fake fleet reports. If th.changes is true, the file is
// missing on the host emei.
func (th *testHarness) plan(inv *inventory.Inventory) *plan.Plan {
	p := &plan.Plan{Inventory: inv}
	th.fleet.observed = plan.Observed{Hosts: map[string]plan.Observation{}}
	for i, h := range inv.Hosts {
		file := resource.File{Path: "/etc/kinstall.conf", Content: "version = " + inv.Cluster.Version + "\n"}
		unit := resource.Unit{Name: "kinstall.service", Inputs: []resource.Input{file}}
		p.Steps = append(p.Steps, plan.Step{Host: h.Name, Resource: file},
			plan.Step{Host: h.Name, Resource: unit, After: []plan.StepID{plan.NewStepID(h.Name, file.ID())}})
		p.Addresses = append(p.Addresses, plan.AddressRow{Host: h.Name, Address: h.Address.String(), PodSubnet: fmt.Sprintf("10.244.%d.0/24", i)})
		digest, _ := file.InputDigest(fact.Set{})
		facts := fact.NewSet(fact.Host{Hostname: h.Name, OS: "debian", Architecture: "amd64", Addresses: []string{h.Address.String()},
			State: fact.State{Cluster: inv.Cluster.Name, Resources: map[string]*fact.Record{
				string(file.ID()): {Digest: "0644 root:root", Files: map[string]string{file.Path: digest}},
				string(unit.ID()): {Inputs: map[string]string{string(file.ID()): digest}},
			}}})
		found := fact.File{Exists: true, Type: "file", Mode: 0o644, Owner: "root", Group: "root", SHA256: digest}
		if th.changes && h.Name == "emei" {
			found = fact.File{}
			facts.Host.State.Resources[string(unit.ID())] = &fact.Record{Inputs: map[string]string{string(file.ID()): "another"}}
		}
		facts.Put(fact.Key{Kind: fact.KindFile, Name: file.Path}, found)
		facts.Put(fact.Key{Kind: fact.KindUnit, Name: unit.Name}, fact.Unit{LoadState: "loaded", ActiveState: "active", UnitFileState: "enabled"})
		observation := plan.Observation{Facts: facts}
		if err := th.fleet.unreachable[h.Name]; err != nil {
			observation = plan.Observation{Err: err}
		}
		th.fleet.observed.Hosts[h.Name] = observation
	}
	return p
}

// fakeFleet records its calls and returns preset results.
type fakeFleet struct {
	decisions   []fleet.Decision
	decisionErr error
	decide      func(context.Context) error // if set, ApproveRequests returns its result instead of decisionErr
	observed    plan.Observed
	unreachable map[string]error
	failed      map[resource.Check]error
	lockErr     error
	access      error
	observe     func(context.Context) error
	apply       func(context.Context, *plan.Delta, func(provision.Event)) (*provision.Report, error)
	snapshotErr error
	pki         plan.Observed        // the result of ObservePKI
	copies      map[string][2][]byte // the encrypted copy of pki/ and its key, by host

	calls []string
}

func (f *fakeFleet) Lock(_ context.Context, hosts []string, description string) (func(), error) {
	f.calls = append(f.calls, "lock "+strings.Join(hosts, ",")+" for "+description)
	if f.lockErr != nil {
		return func() {}, f.lockErr
	}
	return func() { f.calls = append(f.calls, "release") }, nil
}

func (f *fakeFleet) CheckAccess(context.Context, []string) error { return f.access }

func (f *fakeFleet) Observe(ctx context.Context, p *plan.Plan) (plan.Observed, error) {
	f.calls = append(f.calls, "observe "+strings.Join(p.Hosts(), ","))
	if f.observe != nil {
		if err := f.observe(ctx); err != nil {
			return plan.Observed{}, err
		}
	}
	return f.observed, nil
}

func (f *fakeFleet) AskAll(context.Context, func(string) []fact.Query) map[string]plan.Observation {
	return f.observed.Hosts
}

func (*fakeFleet) UnprovenSources(context.Context, []plan.SourceTest) []plan.SourceTest { return nil }

func (f *fakeFleet) ObservePKI(context.Context) plan.Observed { return f.pki }

func (f *fakeFleet) ReadPKICopy(_ context.Context, host string) (content, key []byte, err error) {
	return f.copies[host][0], f.copies[host][1], nil
}

func (f *fakeFleet) Apply(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
	f.calls = append(f.calls, "apply")
	return f.apply(ctx, d, notify)
}

func (f *fakeFleet) ApproveRequests(ctx context.Context, _ *plan.Plan) ([]fleet.Decision, error) {
	f.calls = append(f.calls, "approve")
	if f.decide != nil {
		return f.decisions, f.decide(ctx)
	}
	return f.decisions, f.decisionErr
}

func (f *fakeFleet) Look(_ context.Context, _ *plan.Delta, checks []resource.Check) map[resource.Check]error {
	f.calls = append(f.calls, fmt.Sprintf("look at %d", len(checks)))
	return f.failed
}

func (f *fakeFleet) Outdated(_ context.Context, ca string, next resource.Stage) (cluster.Outdated, error) {
	if ca != plan.AuthorityKubernetes || next != resource.StageSign {
		return cluster.Outdated{}, nil
	}
	return cluster.Outdated{Workloads: []cluster.Workload{{Kind: "Deployment", Namespace: "kube-system", Name: "coredns"}}, Pods: []string{"shop/import"}}, nil
}

func (f *fakeFleet) Restart(_ context.Context, _ *plan.Delta, workloads []cluster.Workload) (*provision.ServiceReport, error) {
	f.calls = append(f.calls, fmt.Sprintf("restart %s", workloads))
	return &provision.ServiceReport{}, nil
}

func (f *fakeFleet) Close() error {
	f.calls = append(f.calls, "close")
	return nil
}

// The function succeed is a fake apply in which every pending step succeeds.
func succeed(_ context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
	report := &provision.Report{Elapsed: 58300 * time.Millisecond, Connections: 4, Execs: 9}
	work := pendingItems(d)
	for i, item := range work {
		notify(provision.Event{Kind: provision.Started, Item: item, Done: i, Total: len(work)})
		notify(provision.Event{Kind: provision.Finished, Item: item, Done: i + 1, Total: len(work), Elapsed: time.Second})
		report.Results = append(report.Results, provision.Result{Item: item, Kind: provision.Finished, Elapsed: time.Second})
	}
	return report, nil
}

// failFirst returns a fake apply that fails the first step with the given error and skips the
// remaining steps.
func failFirst(cause error) func(context.Context, *plan.Delta, func(provision.Event)) (*provision.Report, error) {
	return func(_ context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
		report := &provision.Report{Elapsed: 1200 * time.Millisecond}
		work := pendingItems(d)
		for i, item := range work {
			kind, err := provision.Failed, cause
			if i > 0 {
				kind, err = provision.Skipped, nil
			}
			notify(provision.Event{Kind: kind, Item: item, Err: err, Done: i + 1, Total: len(work)})
			report.Results = append(report.Results, provision.Result{Item: item, Kind: kind, Err: err})
		}
		return report, &provision.FailedError{Failed: 1, Skipped: len(work) - 1, First: cause}
	}
}

func pendingItems(d *plan.Delta) []plan.Item {
	var items []plan.Item
	for _, item := range d.Items {
		if item.Change.Action != resource.NoOp {
			items = append(items, item)
		}
	}
	return items
}

func exitFailed(command string) error {
	return fmt.Errorf("emei: create file:/etc/kinstall.conf: %w", &ssh.ExitError{Host: "emei", Command: command, ExitCode: 1,
		Stderr: []byte("mktemp: failed to create file via template: No space left on device\n\x1b[2Jtwice\n")})
}

// withCSRs returns a setup function that enables kubelet serving CSRs in the inventory. The fake
// fleet then returns the given decisions when it is asked to approve CSRs.
func withCSRs(decisions ...fleet.Decision) func(*testHarness) {
	return func(th *testHarness) {
		write(th.t, "lab.hcl", labInventory+"\nkubelet {\n  serving_certificates = \"requested\"\n}\n")
		th.fleet.decisions = decisions
	}
}

// TestCommandOutput runs command lines and compares their output and exit codes with golden files.
func TestCommandOutput(t *testing.T) {
	for _, s := range []struct {
		name  string
		setup func(*testHarness)
		args  []string
		code  int
		calls []string
	}{
		{name: "plan", args: []string{"plan", "lab.hcl"}, calls: []string{"observe shaolin,wudang,emei,huashan", "close"}},
		{name: "plan-detailed", args: []string{"plan", "-detailed-exitcode", "lab.hcl"}, code: exit.Changes},
		{name: "plan-json", args: []string{"plan", "lab.hcl", "--json", "-limit", "emei"}, calls: []string{"observe emei", "close"}},
		{name: "approve-planned", args: []string{"approve", "lab.hcl"}, code: exit.Failure},
		{name: "approve-none", setup: withCSRs(), args: []string{"approve", "lab.hcl"}, calls: []string{"approve", "close"}},
		{name: "approve-refused", setup: withCSRs(
			fleet.Decision{Request: "csr-a", User: "system:node:emei"},
			fleet.Decision{Request: "csr-b", User: "system:node:huashan", Misfits: []string{"the address 10.27.52.71 does not belong to the node", "the address 10.27.52.80 is missing"}},
			fleet.Decision{Request: "csr-c", User: "system:node:\x1b[2Jmallory", Unknown: true},
			fleet.Decision{Request: "\x1b[2Jcsr-d\ncsr-e", User: "system:node:emei"},
		), args: []string{"approve", "lab.hcl"}, code: exit.Failure, calls: []string{"approve", "close"}},
		{name: "approve-no-api", setup: func(th *testHarness) { withCSRs()(th); th.fleet.decisionErr = errors.New("no API server answers yet") },
			args: []string{"approve", "lab.hcl"}, code: exit.Failure, calls: []string{"approve", "close"}},
		{name: "plan-none", setup: noChanges, args: []string{"plan", "lab.hcl", "-detailed-exitcode"}},
		{name: "plan-limit", args: []string{"plan", "lab.hcl", "-limit", "huashan,wudang", "-detailed-exitcode"}, calls: []string{"observe wudang,huashan", "close"}},
		{name: "plan-forget-in-inventory", args: []string{"plan", "lab.hcl", "-forget", "huashan"}, code: exit.Failure},
		{name: "plan-forget-unknown", args: []string{"plan", "lab.hcl", "-forget", "songshan"}, code: exit.Failure, calls: []string{"observe shaolin,wudang,emei,huashan", "close"}},
		{name: "plan-forget-limit", args: []string{"plan", "lab.hcl", "-forget", "songshan", "-limit", "emei"}, code: exit.Failure},
		{name: "plan-limit-unknown", args: []string{"plan", "lab.hcl", "-limit", "huoshan"}, code: exit.Failure},
		{name: "plan-addresses", args: []string{"plan", "lab.hcl", "-show-addresses"}},
		{name: "plan-unreachable", setup: emeiIsDown, args: []string{"plan", "lab.hcl", "-detailed-exitcode"}, code: exit.Unreachable},
		{name: "plan-problem", setup: problem, args: []string{"plan", "lab.hcl"}, code: exit.Failure},
		{name: "plan-var", args: []string{"plan", "-var", "version=1.35.1", "lab.hcl"}},
		{name: "plan-broken", setup: broken, args: []string{"plan", "lab.hcl"}, code: exit.Failure, calls: []string{}},
		{name: "plan-broken-json", setup: broken, args: []string{"plan", "lab.hcl", "-json"}, code: exit.Failure, calls: []string{}},
		{name: "apply-broken-json", setup: broken, args: []string{"apply", "lab.hcl", "-json", "-yes"}, code: exit.Failure, calls: []string{}},
		{name: "apply-not-started", setup: func(th *testHarness) {
			th.fleet.apply = func(context.Context, *plan.Delta, func(provision.Event)) (*provision.Report, error) {
				return nil, &provision.LocalError{Err: errors.New("the lock file can't be written to /srv/lab: write to /srv/lab: read-only file system")}
			}
		}, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Failure},
		{name: "apply", args: []string{"apply", "lab.hcl", "-yes"},
			calls: []string{"lock shaolin,wudang,emei,huashan for kinstall apply", "observe shaolin,wudang,emei,huashan", "apply", "release", "close"}},
		{name: "apply-json", args: []string{"apply", "lab.hcl", "-yes", "-json", "-limit", "emei"}},
		{name: "apply-json-asks", args: []string{"apply", "lab.hcl", "-json"}, code: exit.Failure, calls: []string{}},
		{name: "apply-no-terminal", args: []string{"apply", "lab.hcl"}, code: exit.Failure, calls: []string{}},
		{name: "apply-absent", args: []string{"apply", "absent.plan"}, code: exit.Failure, calls: []string{}},
		{name: "apply-confirmed", setup: answer("yes\n"), args: []string{"apply", "lab.hcl"}},
		{name: "apply-refused", setup: answer("y\n"), args: []string{"apply", "lab.hcl"}, code: exit.Failure,
			calls: []string{"lock shaolin,wudang,emei,huashan for kinstall apply", "observe shaolin,wudang,emei,huashan", "release", "close"}},
		{name: "apply-end-of-input", setup: answer(""), args: []string{"apply", "lab.hcl"}, code: exit.Failure},
		{name: "apply-none", setup: noChanges, args: []string{"apply", "lab.hcl", "-y"},
			calls: []string{"lock shaolin,wudang,emei,huashan for kinstall apply", "observe shaolin,wudang,emei,huashan", "apply", "release", "close"}},
		{name: "apply-unreachable", setup: emeiIsDown, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Unreachable},
		{name: "plan-no-key", setup: func(th *testHarness) {
			th.fleet.access = &ssh.SettingError{Err: errors.New("key file: open /home/ann/.ssh/id_ed25519: no such file or directory (for shaolin, wudang, emei, huashan)"), Advice: "make a key"}
		}, args: []string{"plan", "lab.hcl"}, code: exit.Failure, calls: []string{"close"}},
		{name: "plan-skip-unreachable", setup: emeiIsDown, args: []string{"plan", "lab.hcl", "-skip-unreachable", "-detailed-exitcode"}},
		{name: "plan-skip-unreachable-json", setup: emeiIsDown, args: []string{"plan", "lab.hcl", "-skip-unreachable", "-json"}},
		{name: "apply-skip-unreachable", setup: shaolinIsDown, args: []string{"apply", "lab.hcl", "-yes", "-skip-unreachable"}},
		{name: "apply-skip-unreachable-json", setup: shaolinIsDown, args: []string{"apply", "lab.hcl", "-yes", "-skip-unreachable", "-json"}},
		{name: "apply-skip-unreachable-none", setup: emeiIsDown, args: []string{"apply", "lab.hcl", "-yes", "-skip-unreachable"}},
		{name: "apply-skip-unreachable-endpoint", setup: func(th *testHarness) {
			healthyCluster(th)
			emeiIsDown(th)
		}, args: []string{"apply", "lab.hcl", "-yes", "-skip-unreachable"}, code: exit.Failure},
		{name: "apply-skip-unreachable-quorum", setup: func(th *testHarness) {
			emeiIsDown(th)
			th.fleet.unreachable["wudang"] = errors.New("wudang: connect to 10.24.138.208:22: no route to host")
		}, args: []string{"apply", "lab.hcl", "-yes", "-skip-unreachable"}, code: exit.Unreachable,
			calls: []string{"lock shaolin,wudang,emei,huashan for kinstall apply", "observe shaolin,wudang,emei,huashan", "release", "close"}},
		{name: "apply-skip-unreachable-all", setup: emeiIsDown, args: []string{"apply", "lab.hcl", "-yes", "-skip-unreachable", "-limit", "emei"}, code: exit.Unreachable},
		{name: "apply-unreachable-limited", setup: emeiIsDown, args: []string{"apply", "lab.hcl", "-yes", "-limit", "shaolin"}},
		{name: "apply-problem", setup: problem, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Failure},
		{name: "apply-locked", setup: func(th *testHarness) {
			th.fleet.lockErr = &ssh.LockedError{Host: "emei", Path: "/run/kinstall.lock", Holder: "kinstall apply by ann on desk"}
		}, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Failure, calls: []string{"lock shaolin,wudang,emei,huashan for kinstall apply", "close"}},
		{name: "apply-no-majority", setup: func(th *testHarness) {
			th.fleet.lockErr = &fleet.NoMajorityError{Locked: 1, Of: 3, Failed: map[string]error{
				"wudang": errors.New("wudang: connect to 10.24.138.208:22: no route to host"),
				"emei":   errors.New("emei: lock /run/kinstall.lock: exit code 70: flock: 9: No locks available"),
			}}
		}, args: []string{"apply", "lab.hcl", "-yes", "-limit", "huashan"}, code: exit.Unreachable, calls: []string{"lock huashan for kinstall apply", "close"}},
		{name: "apply-lock-timeout-negative", args: []string{"apply", "lab.hcl", "-yes", "-lock-timeout=-1s"}, code: exit.Failure, calls: []string{}},
		{name: "apply-failed", setup: func(th *testHarness) { th.fleet.apply = failFirst(exitFailed("write file")) }, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Failure},
		{name: "apply-failed-json", setup: func(th *testHarness) { th.fleet.apply = failFirst(exitFailed("write file")) },
			args: []string{"apply", "lab.hcl", "-yes", "-json", "-limit", "emei"}, code: exit.Failure},
		{name: "apply-stale", setup: func(th *testHarness) {
			th.fleet.apply = failFirst(fmt.Errorf("emei: create file:/etc/kinstall.conf: %w", fleet.ErrStale))
		}, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Stale},
		{name: "apply-crash", setup: func(th *testHarness) { th.fleet.apply = failFirst(crash("emei")) }, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Failure},
		{name: "apply-crash-elsewhere", setup: func(th *testHarness) {
			th.fleet.apply = failFirst(fmt.Errorf("not changed, because the other members can't tolerate its downtime: wudang: connection refused: on wudang, %w", crash("wudang")))
		}, args: []string{"apply", "lab.hcl", "-yes"}, code: exit.Failure},
		{name: "apply-color", setup: func(th *testHarness) { th.console.OutTerminal = true }, args: []string{"apply", "lab.hcl", "-yes"}},
		{name: "apply-no-color-variable", setup: func(th *testHarness) {
			th.console.OutTerminal = true
			th.console.Environ = append(th.console.Environ, "NO_COLOR=1", "TERM=dumb")
		}, args: []string{"apply", "lab.hcl", "-yes"}},
		{name: "status", setup: healthyCluster, args: []string{"status", "lab.hcl"}, calls: []string{"observe shaolin,wudang,emei,huashan", "look at 5", "close"}},
		{name: "status-json", setup: healthyCluster, args: []string{"status", "lab.hcl", "-json"}},
		{name: "status-prometheus", setup: healthyCluster, args: []string{"status", "lab.hcl", "-prometheus"}},
		{name: "status-unhealthy", setup: func(th *testHarness) {
			healthyCluster(th)
			th.fleet.failed = map[resource.Check]error{{Kind: resource.CheckAPIServer, Host: "emei"}: &fact.NotReadyError{Server: "emei", Err: errors.New("\x1b[2Jconnection refused")}}
		}, args: []string{"status", "lab.hcl"}, code: exit.Failure},
		{name: "status-unreachable", setup: func(th *testHarness) { healthyCluster(th); emeiIsDown(th) }, args: []string{"status", "lab.hcl"}, code: exit.Unreachable},
		{name: "status-broken", setup: broken, args: []string{"status", "lab.hcl"}, code: exit.Failure, calls: []string{}},
		{name: "reset", args: []string{"reset", "lab.hcl", "-confirm", "wuxia"},
			calls: []string{"lock shaolin,wudang,emei,huashan for kinstall reset", "observe shaolin,wudang,emei,huashan", "apply", "release", "close"}},
		{name: "reset-typed", setup: answer("wuxia\n"), args: []string{"reset", "lab.hcl", "-packages"}},
		{name: "reset-not-typed", setup: answer("yes\n"), args: []string{"reset", "lab.hcl"}, code: exit.Failure,
			calls: []string{"lock shaolin,wudang,emei,huashan for kinstall reset", "observe shaolin,wudang,emei,huashan", "release", "close"}},
		{name: "reset-dry-run", args: []string{"reset", "lab.hcl", "-dry-run"}, calls: []string{"observe shaolin,wudang,emei,huashan", "close"}},
		{name: "reset-none", setup: alreadyReset, args: []string{"reset", "lab.hcl", "-confirm", "wuxia"},
			calls: []string{"lock shaolin,wudang,emei,huashan for kinstall reset", "observe shaolin,wudang,emei,huashan", "release", "close"}},
		{name: "reset-other-name", args: []string{"reset", "lab.hcl", "-confirm", "jianghu"}, code: exit.Failure, calls: []string{}},
		{name: "reset-yes", args: []string{"reset", "lab.hcl", "-yes"}, code: exit.Failure, calls: []string{}},
		{name: "reset-no-terminal", args: []string{"reset", "lab.hcl"}, code: exit.Failure, calls: []string{}},
		{name: "reset-problem", setup: problem, args: []string{"reset", "lab.hcl", "-confirm", "jianghu"}, code: exit.Failure},
		{name: "reset-unreachable", setup: emeiIsDown, args: []string{"reset", "lab.hcl", "-confirm", "wuxia"}, code: exit.Unreachable},
		{name: "reset-skip-unreachable", setup: emeiIsDown, args: []string{"reset", "lab.hcl", "-confirm", "wuxia", "-skip-unreachable"}},
		{name: "reset-host", setup: huashanLeaves, args: []string{"reset", "lab.hcl", "-host", "huashan", "-yes"},
			calls: []string{"lock shaolin,wudang,emei for kinstall reset", "observe shaolin,wudang,emei", "apply", "release", "close"}},
		{name: "reset-host-unknown", args: []string{"reset", "lab.hcl", "-host", "huoshan", "-yes"}, code: exit.Failure, calls: []string{}},
		{name: "reset-last-control-plane", args: []string{"reset", "lab.hcl", "-host", "shaolin,wudang,emei", "-yes"}, code: exit.Failure, calls: []string{}},
		{name: "validate", args: []string{"validate", "lab.hcl"}},
		{name: "validate-docker", setup: dockerOnly, args: []string{"validate", "lab.hcl"}},
		{name: "kubeconfig-docker", setup: dockerOnly, args: []string{"kubeconfig", "lab.hcl"}, code: exit.Failure},
		{name: "validate-broken", setup: broken, args: []string{"validate", "lab.hcl"}, code: exit.Failure},
		{name: "validate-json", setup: broken, args: []string{"validate", "-json", "lab.hcl"}, code: exit.Failure},
		{name: "validate-absent", args: []string{"validate", "no.hcl"}, code: exit.Failure},
		{name: "kubeconfig", args: []string{"kubeconfig", "lab.hcl"}},
		{name: "bundle", args: []string{"bundle", "lab.hcl", "-out", "/media/site"}},
		{name: "bundle-source", setup: func(th *testHarness) {
			write(th.t, "lab.hcl", labInventory+"\nartifacts {\n  source = \"/srv/site\"\n}\n")
		}, args: []string{"bundle", "lab.hcl"}},
		{name: "bundle-addons", setup: func(th *testHarness) {
			write(th.t, "web.yaml", "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  template:\n    spec:\n"+
				"      initContainers: [{name: first, image: busybox}]\n      containers: [{name: web, image: nginx:1.27}]\n")
			write(th.t, "lab.hcl", labInventory+"\naddon \"web\" {\n  manifests = [\"web.yaml\"]\n  images    = [\"docker.io/library/nginx:1.27\"]\n}\n")
		}, args: []string{"bundle", "lab.hcl", "-out", "/media/site"}},
		{name: "bundle-no-destination", args: []string{"bundle", "lab.hcl"}, code: exit.Failure},
		{name: "init", args: []string{"init", "new.hcl"}},
		{name: "init-exists", args: []string{"init", "lab.hcl"}, code: exit.Failure},
		{name: "guessed-command", args: []string{"upgrade"}, code: exit.Failure},
		{name: "unknown-command", args: []string{"aply", "lab.hcl"}, code: exit.Failure},
		{name: "unknown-flag", args: []string{"plan", "lab.hcl", "-detail-exitcode"}, code: exit.Failure},
		{name: "flag-without-value", args: []string{"plan", "lab.hcl", "-limit"}, code: exit.Failure},
		{name: "flag-before-command", args: []string{"-limit", "emei", "plan", "lab.hcl"}, code: exit.Failure},
		{name: "bad-number", args: []string{"plan", "lab.hcl", "-parallelism=many"}, code: exit.Failure},
		{name: "bad-duration", args: []string{"plan", "lab.hcl", "-observe-timeout", "9999999999h"}, code: exit.Failure},
		{name: "bad-parallelism", args: []string{"plan", "lab.hcl", "-parallelism", "0"}, code: exit.Failure},
		{name: "bad-var", args: []string{"plan", "lab.hcl", "-var", "version"}, code: exit.Failure},
		{name: "no-file", args: []string{"plan"}, code: exit.Failure},
		{name: "two-files", args: []string{"plan", "lab.hcl", "emei"}, code: exit.Failure},
		{name: "no-command", code: exit.Failure},
	} {
		t.Run(s.name, func(t *testing.T) {
			th := newTestHarness(t)
			th.fleet.apply = succeed
			if s.setup != nil {
				s.setup(th)
			}
			code := th.run(s.args...)
			if code != s.code {
				t.Errorf("exit code %d, want %d", code, s.code)
			}
			if s.calls != nil {
				if diff := cmp.Diff(s.calls, append([]string{}, th.fleet.calls...)); diff != "" {
					t.Errorf("calls (-want +got):\n%s", diff)
				}
			}
			golden(t, s.name+".txt", fmt.Sprintf("$ kinstall %s\n%s--- stderr\n%s--- exit code %d\n", strings.Join(s.args, " "), th.out.String(), th.err.String(), code))
		})
	}
}

// addOriginals adds the file in which kinstall records a host's state before the installation. A
// reset restores the host from this file.
func addOriginals(o plan.Observation) {
	o.Facts.Put(fact.Key{Kind: fact.KindFile, Name: fact.OriginalsPath}, fact.File{Exists: true, SHA256: "list", Content: []byte(
		"file\t/etc/kinstall.conf\tkept\ndirectory\t/var/lib/kubelet\tnone\ndirectory\t/var/lib/kubelet/pki\tnone\nsysctl\tnet/ipv4/ip_forward\t0\npackage\tsocat\tnone\nuser\tetcd\tnone\n")})
}

// huashanLeaves makes the fake fleet report huashan as a host that was removed from the inventory
// but is still installed.
func huashanLeaves(th *testHarness) {
	th.changes = false
	th.fleet.observe = func(context.Context) error {
		facts := fact.NewSet(fact.Host{State: fact.State{Cluster: "wuxia", Resources: map[string]*fact.Record{"unit:kubelet.service": {}, "unit:containerd.service": {}}}})
		th.fleet.observed.Leaving = map[string]plan.Observation{"huashan": {Facts: facts}}
		addOriginals(th.fleet.observed.Leaving["huashan"])
		th.fleet.observed.Cluster = fact.NewSet(fact.Host{})
		th.fleet.observed.Cluster.Put(fact.Key{Kind: fact.KindNode, Name: "huashan"}, fact.Node{Exists: true, Ready: true, Pods: []fact.NodePod{{Namespace: "default", Name: "web-0"}}})
		return nil
	}
}

// alreadyReset makes all hosts report that they have been reset.
func alreadyReset(th *testHarness) {
	th.fleet.observe = func(context.Context) error {
		for name := range th.fleet.observed.Hosts {
			facts := fact.NewSet(fact.Host{State: fact.State{Resources: map[string]*fact.Record{}}})
			facts.Put(fact.Key{Kind: fact.KindFile, Name: fact.OriginalsPath}, fact.File{})
			th.fleet.observed.Hosts[name] = plan.Observation{Facts: facts}
		}
		return nil
	}
}

// crash returns the error for an etcd process that fails to start on host.
func crash(host string) error {
	return &provision.ProcessError{Process: resource.Process{Host: host, Unit: "etcd.service"}, Trouble: "crashes: exit code 1, restarted 4 times", Log: "open /var/lib/etcd: no space left on device\n"}
}

func noChanges(th *testHarness) { th.changes = false }

func emeiIsDown(th *testHarness) {
	th.fleet.unreachable = map[string]error{"emei": errors.New("emei: connect to 10.27.52.72:22: no route to host")}
}

func shaolinIsDown(th *testHarness) {
	th.fleet.unreachable = map[string]error{"shaolin": errors.New("shaolin: connect to 10.27.53.32:22: no route to host")}
}

func problem(th *testHarness) {
	write(th.t, "lab.hcl", strings.Replace(labInventory, "wuxia", "jianghu", 1))
	th.fleet.observe = otherOwner(th)
}

// otherOwner makes emei belong to another cluster.
func otherOwner(th *testHarness) func(context.Context) error {
	return func(context.Context) error {
		o := th.fleet.observed.Hosts["emei"]
		o.Facts.Host.State.Cluster = "wuxia"
		th.fleet.observed.Hosts["emei"] = o
		return nil
	}
}

func broken(th *testHarness) {
	write(th.t, "lab.hcl", strings.Replace(labInventory, `"10.27.52.80"`, `"10.27.52.800"`, 1))
}

// dockerOnly writes an inventory without Kubernetes.
func dockerOnly(th *testHarness) {
	write(th.t, "lab.hcl", "cluster \"redis\" {}\n\nruntime \"docker\" {}\n\nhost \"one\" {\n  address = \"10.27.52.80\"\n  roles   = [\"container\"]\n}\n")
}

func answer(text string) func(*testHarness) {
	return func(th *testHarness) {
		th.console.InTerminal = true
		th.console.In = strings.NewReader(text)
	}
}

// TestHelp compares each help text with its golden file, and checks that it fits in 80 columns.
func TestHelp(t *testing.T) {
	th := newTestHarness(t)
	for name, args := range map[string][]string{
		"overview": {"-h"}, "init": {"init", "-h"}, "import": {"import", "-h"}, "validate": {"validate", "lab.hcl", "--help"}, "plan": {"plan", "-h"}, "diff": {"diff", "-h"},
		"apply": {"help", "apply"}, "backup": {"backup", "-h"}, "restore": {"restore", "-h"}, "recover": {"recover", "-h"}, "approve": {"approve", "-h"}, "kubeconfig": {"kubeconfig", "-help"}, "bundle": {"bundle", "-h"}, "version": {"version", "-h"}, "show": {"show", "-h"}, "graph": {"graph", "-h"},
		"explain": {"explain", "-h"}, "reset": {"reset", "-h"}, "reboot": {"reboot", "-h"}, "rotate": {"rotate", "-h"}, "status": {"status", "-h"}, "completion": {"completion", "-h"}, "man": {"man", "-h"},
	} {
		if code := th.run(args...); code != exit.OK {
			t.Errorf("%v: exit code %d: %s", args, code, th.err.String())
		}
		text := th.out.String()
		for i, line := range strings.Split(text, "\n") {
			if len([]rune(line)) > 80 {
				t.Errorf("%v: line %d has more than 80 columns: %s", args, i+1, line)
			}
		}
		golden(t, "help-"+name+".txt", text)
	}
}

func TestOptionsReachTheFleet(t *testing.T) {
	th := newTestHarness(t)
	if code := th.run("plan", "-parallelism=7", "lab.hcl", "-trust-on-first-use"); code != exit.OK {
		t.Fatal(th.err.String())
	}
	if th.options.Parallelism != 7 || !th.options.TrustOnFirstUse {
		t.Errorf("got %+v", th.options)
	}
	th.fleet.apply = succeed
	if code := th.run("apply", "lab.hcl", "-yes", "-lock-timeout", "10m"); code != exit.OK {
		t.Fatal(th.err.String())
	}
	if th.options.LockTimeout != 10*time.Minute {
		t.Errorf("got %+v", th.options)
	}
	th.run("plan", "lab.hcl")
	if th.options.LockTimeout != 0 || th.options.Parallelism != 0 || th.options.TrustOnFirstUse {
		t.Errorf("without flags: got %+v", th.options)
	}
}

// TestVariablesKeepCommas checks that the values of -var and -var-file are not split at commas.
func TestVariablesKeepCommas(t *testing.T) {
	th := newTestHarness(t)
	var got inventory.Options
	b := backend{Backend: pipeline.Backend{Check: pipeline.Check, Load: func(_ string, o inventory.Options) (*inventory.Inventory, *inventory.Lock, hcl.Diagnostics) {
		got = o
		return nil, nil, hcl.Diagnostics{{Severity: hcl.DiagError, Summary: "enough"}}
	}}}
	run(th.console, b, th.signals, []string{"plan", "lab.hcl", "-var", "a=1,2", "-var", "b= x=y ", "-var-file", "a,b.hcl"})
	if diff := cmp.Diff(map[string]string{"a": "1,2", "b": " x=y "}, got.Vars); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff([]string{"a,b.hcl"}, got.VarFiles); diff != "" {
		t.Error(diff)
	}
}

// TestInterruptWhileObserving interrupts kinstall while it inspects the hosts, and expects the
// message that nothing was changed.
func TestInterruptWhileObserving(t *testing.T) {
	th := newTestHarness(t)
	th.fleet.observe = func(ctx context.Context) error {
		th.signals <- os.Interrupt
		<-ctx.Done()
		return ctx.Err()
	}
	if code := th.run("plan", "lab.hcl"); code != exit.Interrupted {
		t.Errorf("exit code %d", code)
	}
	if got := th.err.String(); got != "Interrupted; nothing was changed.\n" {
		t.Errorf("stderr: %q", got)
	}
}

// TestInterruptAtPrompt checks that an open prompt does not block an interrupt.
func TestInterruptAtPrompt(t *testing.T) {
	th := newTestHarness(t)
	r, w := io.Pipe()
	defer w.Close()
	th.console.InTerminal, th.console.In = true, r
	th.fleet.observe = func(context.Context) error {
		th.signals <- os.Interrupt
		return nil
	}
	if code := th.run("apply", "lab.hcl"); code != exit.Interrupted {
		t.Errorf("exit code %d: %s", code, th.err.String())
	}
}

// TestInterruptWhileApproving checks that the decisions made before the interrupt are reported.
func TestInterruptWhileApproving(t *testing.T) {
	th := newTestHarness(t)
	withCSRs(fleet.Decision{Request: "csr-a", User: "system:node:emei"}, fleet.Decision{Request: "csr-b", User: "system:node:mallory", Unknown: true})(th)
	th.fleet.decide = func(ctx context.Context) error {
		th.signals <- os.Interrupt
		<-ctx.Done()
		return ctx.Err()
	}
	code := th.run("approve", "lab.hcl")
	golden(t, "approve-interrupted.txt", fmt.Sprintf("$ kinstall approve lab.hcl\n%s--- stderr\n%s--- exit code %d\n", th.out.String(), th.err.String(), code))
}

// TestInterruptWhileApplying checks the report and the exit code of an interrupted apply. The fake
// fleet finishes the running step and skips the remaining steps.
func TestInterruptWhileApplying(t *testing.T) {
	th := newTestHarness(t)
	th.fleet.apply = func(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
		work := pendingItems(d)
		notify(provision.Event{Kind: provision.Started, Item: work[0], Total: len(work)})
		th.signals <- os.Interrupt
		<-ctx.Done()
		report := &provision.Report{Elapsed: time.Second, Interrupted: true}
		for i, item := range work {
			kind := provision.Finished
			if i > 0 {
				kind = provision.Skipped
			}
			notify(provision.Event{Kind: kind, Item: item, Done: i + 1, Total: len(work)})
			report.Results = append(report.Results, provision.Result{Item: item, Kind: kind})
		}
		return report, provision.ErrInterrupted
	}
	code := th.run("apply", "lab.hcl", "-yes")
	if code != exit.Interrupted {
		t.Errorf("exit code %d", code)
	}
	golden(t, "apply-interrupted.txt", fmt.Sprintf("%s--- stderr\n%s--- exit code %d\n", th.out.String(), th.err.String(), code))
}

// TestSecondInterruptAborts checks that a second Ctrl-C ends the program even if a step hangs.
func TestSecondInterruptAborts(t *testing.T) {
	th := newTestHarness(t)
	hang := make(chan struct{})
	defer close(hang)
	th.fleet.apply = func(ctx context.Context, _ *plan.Delta, _ func(provision.Event)) (*provision.Report, error) {
		th.signals <- os.Interrupt
		<-ctx.Done()
		th.signals <- os.Interrupt
		<-hang
		return &provision.Report{}, nil
	}
	if code := th.run("apply", "lab.hcl", "-yes"); code != exit.Interrupted {
		t.Errorf("exit code %d", code)
	}
	if !strings.Contains(th.err.String(), "Aborted.") {
		t.Errorf("stderr: %s", th.err.String())
	}
}

func TestInitWritesTheStarterOnce(t *testing.T) {
	th := newTestHarness(t)
	if code := th.run("init"); code != exit.OK {
		t.Fatal(th.err.String())
	}
	written, err := os.ReadFile(starterFile)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(inventory.Starter()), string(written)); diff != "" {
		t.Error(diff)
	}
	write(t, starterFile, "mine")
	if code := th.run("init"); code != exit.Failure {
		t.Errorf("a second init: exit code %d", code)
	}
	if left, _ := os.ReadFile(starterFile); string(left) != "mine" {
		t.Errorf("the file was overwritten: %q", left)
	}
}

func TestKubeconfigFileIsPrivate(t *testing.T) {
	th := newTestHarness(t)
	check := func() {
		t.Helper()
		info, err := os.Stat("kubeconfig")
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode().Perm() != 0o600 {
			t.Errorf("mode %04o", info.Mode().Perm())
		}
		if content, _ := os.ReadFile("kubeconfig"); string(content) != "kubeconfig of wuxia\n" {
			t.Errorf("content %q", content)
		}
		if left, _ := filepath.Glob(".*.new-*"); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
	if code := th.run("kubeconfig", "lab.hcl", "-out", "kubeconfig"); code != exit.OK || th.out.String() != "" {
		t.Fatalf("exit code %d: %s%s", code, th.out.String(), th.err.String())
	}
	check()
	if code := th.run("kubeconfig", "lab.hcl", "-out", "kubeconfig"); code != exit.Failure {
		t.Errorf("over an existing file: exit code %d", code)
	}
	if err := os.Chmod("kubeconfig", 0o644); err != nil {
		t.Fatal(err)
	}
	write(t, "kubeconfig", "other")
	if code := th.run("kubeconfig", "-force", "lab.hcl", "-out", "kubeconfig"); code != exit.OK {
		t.Fatal(th.err.String())
	}
	check()
}

func TestVersion(t *testing.T) {
	th := newTestHarness(t)
	for _, args := range [][]string{{"version"}, {"-version"}, {"--version"}, {"-v"}} {
		if code := th.run(args...); code != exit.OK || !strings.HasPrefix(th.out.String(), "kinstall ") || !strings.Contains(th.out.String(), "1.36") {
			t.Errorf("%v: exit code %d: %s", args, code, th.out.String())
		}
	}
}

func TestReorderArgs(t *testing.T) {
	a := &app{}
	c := a.planCommand()
	setUpHelp(c)
	for _, s := range []struct{ args, want string }{
		{"lab.hcl -limit emei", "-limit emei -- lab.hcl"},
		{"-limit emei lab.hcl", "-limit emei -- lab.hcl"},
		{"lab.hcl --limit=emei -json", "--limit=emei -json -- lab.hcl"},
		{"-json lab.hcl", "-json -- lab.hcl"},
		{"-var -odd lab.hcl", "-var -odd -- lab.hcl"},
		{"-json -- -odd.hcl", "-json -- -odd.hcl"},
		{"- x", "-- - x"},
		{"", "--"},
	} {
		got, help, err := reorderArgs(c, strings.Fields(s.args))
		if err != nil || help || strings.Join(got, " ") != s.want {
			t.Errorf("%q: got %q, help %v, %v", s.args, strings.Join(got, " "), help, err)
		}
	}
}

// lockedBuffer is a buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

func (b *lockedBuffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buffer.Reset()
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// goldens is the directory of the golden files. It is resolved before any test changes the working
// directory.
var goldens, goldensErr = filepath.Abs("testdata")

func golden(t *testing.T, name, got string) {
	t.Helper()
	if goldensErr != nil {
		t.Fatal(goldensErr)
	}
	path := filepath.Join(goldens, name)
	if *update {
		if err := os.MkdirAll(goldens, 0o755); err != nil {
			t.Fatal(err)
		}
		write(t, path, got)
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", name, diff)
	}
}
