package pipeline

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/release"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Backend holds the functions through which the commands call other packages. Tests replace these
// functions with fakes.
type Backend struct {
	Load          func(path string, o inventory.Options) (*inventory.Inventory, *inventory.Lock, hcl.Diagnostics)
	Check         func(_ context.Context, _ *inventory.Inventory, files map[string]*hcl.File) hcl.Diagnostics
	Prepare       func(_ context.Context, _ *inventory.Inventory, _ *inventory.Lock, _ Passphrase, advance string) (*Prepared, hcl.Diagnostics, error)
	PrepareStatus func(context.Context, *inventory.Inventory, *inventory.Lock, Passphrase) (*Prepared, hcl.Diagnostics, error)
	PrepareReset  func(*inventory.Inventory, resource.Reset, Passphrase) (*Prepared, error)
	Kubeconfig    func(_ context.Context, _ *inventory.Inventory, _ Passphrase, _ Login, compare func(*plan.Plan) error) ([]byte, error)
	Connect       func(*inventory.Inventory) Connector // for commands that compile no plan
}

// Connector creates the fleet, which manages the SSH connections to the hosts. The Snapshots
// argument supplies the etcd snapshot for a restore, and is nil for any other plan.
type Connector func(fleet.Options, provision.Snapshots) Fleet

// Fleet gives access to the hosts of an inventory. It combines methods of fleet.Fleet and
// provision.Executor.
type Fleet interface {
	CheckAccess(ctx context.Context, hosts []string) error
	Lock(ctx context.Context, hosts []string, description string) (release func(), err error)
	Observe(context.Context, *plan.Plan) (plan.Observed, error)
	ObservePKI(context.Context) plan.Observed
	AskAll(_ context.Context, queries func(host string) []fact.Query) map[string]plan.Observation
	UnprovenSources(context.Context, []plan.SourceTest) []plan.SourceTest
	ReadPKICopy(ctx context.Context, host string) (content, key []byte, err error)
	Apply(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error)
	Look(context.Context, *plan.Delta, []resource.Check) map[resource.Check]error
	ApproveRequests(context.Context, *plan.Plan) ([]fleet.Decision, error)
	Snapshot(ctx context.Context, from string) (*fleet.Snapshot, error)
	Before(context.Context) (*fleet.Snapshot, error)
	Outdated(ctx context.Context, ca string, next resource.Stage) (cluster.Outdated, error)
	Restart(context.Context, *plan.Delta, []cluster.Workload) (*provision.ServiceReport, error)
	Close() error
}

// Real returns the production backend.
func Real() Backend {
	return Backend{Load: inventory.Load, Check: Check, Prepare: prepare, PrepareStatus: prepareStatus, PrepareReset: prepareReset, Kubeconfig: Kubeconfig,
		Connect: func(inv *inventory.Inventory) Connector { return connectTo(inv, nil, nil, false) }}
}

// connectTo returns the function that connects to an inventory's hosts. Set standalone when the
// whole cluster is reset: kinstall then does not need to lock a majority of the control-plane and
// etcd hosts.
func connectTo(inv *inventory.Inventory, pkiStore *pki.Store, releases *release.Store, standalone bool) Connector {
	return func(o fleet.Options, snapshots provision.Snapshots) Fleet {
		o.SSHConfig, o.Standalone = SSHConfig(o.Log), standalone
		return &realFleet{Fleet: fleet.New(inv, pkiStore, o), releases: releases, snapshots: snapshots}
	}
}

// SSHConfig reads ~/.ssh/config and /etc/ssh/ssh_config. If the user's file is invalid, SSHConfig
// prints a warning and ignores the file, because the inventory may contain all the required settings.
func SSHConfig(printNotice func(string)) *ssh.Config {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil
	}
	config, err := ssh.ReadConfigs(filepath.Join(home, ".ssh", "config"), "/etc/ssh/ssh_config")
	if err != nil {
		printNotice(fmt.Sprintf("Warning: ignoring your SSH configuration, because it can't be read: %v", err))
	}
	return config
}

// realFleet implements Fleet over SSH.
type realFleet struct {
	*fleet.Fleet
	releases  *release.Store
	snapshots provision.Snapshots
}

// Apply implements Fleet.
func (f *realFleet) Apply(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
	executor := &provision.Executor{Fleet: f.Fleet, Releases: f.releases, Snapshots: f.snapshots, Notify: notify}
	report, err := executor.Apply(ctx, d)
	if err == nil {
		rememberApply(d.Observed, d.Applied())
	}
	return report, err
}

// Observe implements Fleet.
func (f *realFleet) Observe(ctx context.Context, p *plan.Plan) (plan.Observed, error) {
	observed, err := f.Fleet.Observe(ctx, p)
	recallApplies(observed)
	return observed, err
}

// ObservePKI implements Fleet.
func (f *realFleet) ObservePKI(ctx context.Context) plan.Observed {
	observed := f.Fleet.ObservePKI(ctx)
	recallApplies(observed)
	return observed
}

// Restart implements Fleet.
func (f *realFleet) Restart(ctx context.Context, d *plan.Delta, workloads []cluster.Workload) (*provision.ServiceReport, error) {
	return (&provision.Executor{Fleet: f.Fleet}).Restart(ctx, d, workloads)
}

// Look implements Fleet.
func (f *realFleet) Look(ctx context.Context, d *plan.Delta, checks []resource.Check) map[resource.Check]error {
	return (&provision.Executor{Fleet: f.Fleet}).Look(ctx, d, checks)
}
