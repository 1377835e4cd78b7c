package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/addon"
	"github.com/kinstall/kinstall/provision/archive"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/release"
	"github.com/kinstall/kinstall/provision/signer"
	"github.com/kinstall/kinstall/provision/ssh"
)

// backend holds the functions through which the commands call other packages. Tests replace these
// functions with fakes.
type backend struct {
	load         func(path string, o inventory.Options) (*inventory.Inventory, *inventory.Lock, hcl.Diagnostics)
	check        func(_ context.Context, _ *inventory.Inventory, files map[string]*hcl.File) hcl.Diagnostics
	prepare      func(_ context.Context, _ *inventory.Inventory, _ *inventory.Lock, _ passphrase, advance string) (*prepared, hcl.Diagnostics, error)
	prepareReset func(*inventory.Inventory, resource.Reset, passphrase) (*prepared, error)
	kubeconfig   func(_ context.Context, _ *inventory.Inventory, _ passphrase, _ login, check func(*plan.Plan) error) ([]byte, error)
	connect      func(*inventory.Inventory) connector // for commands that only compare or recover the pki directory
	bundle       func(context.Context, *inventory.Inventory, *inventory.Lock, *bundleDir) error
}

// The type "prepared" holds a compiled plan and the function that connects to its hosts.
type prepared struct {
	plan    *plan.Plan
	sources []saved.Source          // the plan's inputs other than the inventory files
	charts  map[string]*addon.Chart // keyed by add-on name
	connect connector
	keys    archive.Keys // the keys in the pki directory, which a backup is checked against
}

// connector creates the fleet, which manages the SSH connections to the hosts. The Snapshots
// argument supplies the etcd snapshot for a restore, and is nil for any other plan.
type connector func(fleet.Options, provision.Snapshots) connectedFleet

// connectedFleet gives access to the hosts of an inventory. It combines methods of fleet.Fleet and
// provision.Executor.
type connectedFleet interface {
	CheckAccess(ctx context.Context, hosts []string) error
	Lock(ctx context.Context, hosts []string, description string) (release func(), err error)
	Observe(context.Context, *plan.Plan) (plan.Observed, error)
	ObservePKI(context.Context) plan.Observed
	ReadPKICopy(ctx context.Context, host string) (content, key []byte, err error)
	Apply(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error)
	Look(context.Context, *plan.Delta, []resource.Check) map[resource.Check]error
	ApproveRequests(context.Context, *plan.Plan) ([]fleet.Decision, error)
	Snapshot(ctx context.Context, from string) (*fleet.Snapshot, error)
	Before(context.Context) (*fleet.Snapshot, error)
	Outdated(ctx context.Context, ca string, next resource.Stage) (cluster.Outdated, error)
	Restart(ctx context.Context, workloads []cluster.Workload, log func(string)) error
	Close() error
}

// realBackend returns the production backend.
func realBackend() backend {
	return backend{load: inventory.Load, check: check, prepare: prepare, prepareReset: prepareReset, kubeconfig: kubeconfig, bundle: bundleReleases,
		connect: func(inv *inventory.Inventory) connector { return connectTo(inv, nil, nil, false) }}
}

// The check function reads the local files that the inventory references, and validates the
// manifests and the API server's configuration files. An unreadable file is only a warning, because
// a user who only validates the inventory may not have that file.
//
// The function also adds the configuration files to the map argument, so that diagnostics can quote
// their lines. It leaves out files that may contain secrets.
func check(ctx context.Context, inv *inventory.Inventory, files map[string]*hcl.File) hcl.Diagnostics {
	var diags hcl.Diagnostics
	contents := map[string][]byte{}
	secrets := plan.PolicyFiles(inv)
	for _, path := range slices.Sorted(slices.Values(plan.OperatorFiles(inv))) {
		content, err := readOperatorFile(ctx, inv, path, map[string]*addon.Chart{})
		if refused, ok := errors.AsType[*hcl.Diagnostic](err); ok {
			diags = append(diags, refused)
			continue
		}
		if err != nil {
			diags = append(diags, &hcl.Diagnostic{Severity: hcl.DiagWarning, Summary: "File not readable",
				Detail: fmt.Sprintf("%v. A plan needs it.", err)})
			continue
		}
		contents[path] = content
		if secret, isPolicy := secrets[path]; isPolicy && !secret {
			files[path] = &hcl.File{Bytes: content}
		}
	}
	return append(diags, plan.CheckPolicies(inv, contents)...)
}

// renderCharts renders each chart without a cluster, and returns a diagnostic for each chart that
// fails. Rendering is slow, so plan and apply call renderCharts only after planning has found an
// invalid chart.
func renderCharts(ctx context.Context, inv *inventory.Inventory) hcl.Diagnostics {
	var diags hcl.Diagnostics
	for _, a := range inv.Addons {
		if a.Chart == "" {
			continue
		}
		_, err := addon.Read(ctx, a, plan.Rendered(a), inv.Cluster.Version, addon.FetchFrom(inv))
		if refused, ok := errors.AsType[*hcl.Diagnostic](err); ok { // other kinds of errors are reported by check()
			diags = append(diags, refused)
		}
	}
	return diags
}

// readOperatorFile returns the content of a file that plan.OperatorFiles lists. If the file is a
// chart, it adds the chart to the given map, and returns the digests of the chart and its values.
func readOperatorFile(ctx context.Context, inv *inventory.Inventory, path string, charts map[string]*addon.Chart) ([]byte, error) {
	for _, a := range inv.Addons {
		if slices.Contains(a.Manifests, path) {
			return addon.Read(ctx, a, path, inv.Cluster.Version, addon.FetchFrom(inv))
		}
		if path == plan.Rendered(a) {
			chart, err := addon.LoadChart(ctx, a, inv.Cluster.Version, addon.FetchFrom(inv))
			if err != nil {
				return nil, err
			}
			charts[a.Name] = chart
			return []byte(chart.Digest + "\n" + chart.ValuesDigest), nil
		}
	}
	return inventory.ReadFile(path)
}

// prepare compiles the inventory into a plan. It first opens the pki directory, and fetches the
// artifact digests that the lock file lacks. If the parameter "advance" names a CA or key, the plan
// includes the next stage of its rotation.
func prepare(ctx context.Context, inv *inventory.Inventory, lock *inventory.Lock, secret passphrase, advance string) (*prepared, hcl.Diagnostics, error) {
	pkiStore, err := openPKI(inv, secret)
	if err == nil && advance != "" {
		err = pkiStore.Advance(plan.NewAuthority(inv, advance))
	}
	if err != nil {
		return nil, nil, err
	}
	present, err := inventory.ReadFile(inventory.LockPath(inv.Path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	releases, digests, err := releasesOf(ctx, inv, lock)
	if err != nil {
		return nil, nil, err
	}
	files, charts := map[string][]byte{}, map[string]*addon.Chart{}
	for _, path := range plan.OperatorFiles(inv) {
		if files[path], err = readOperatorFile(ctx, inv, path, charts); err != nil {
			return nil, nil, fmt.Errorf("can't read a file that the inventory references: %w", err)
		}
	}
	proposed := plan.ProposeLock(inv, *lock, digests)
	if isNewCluster(inv, present, pkiStore) {
		proposed.GracefulShutdown = true
	}
	p, diags := plan.Compile(inv, proposed, present, pkiStore, files)
	if diags.HasErrors() {
		return nil, diags, nil
	}
	return &prepared{plan: p, sources: sourcesOf(inv, pkiStore, files), charts: charts, connect: connectTo(inv, pkiStore, releases, false), keys: pkiStore}, diags, nil
}

// isNewCluster reports whether the inventory's Kubernetes cluster has never been applied. A missing
// lock file alone is no proof, because an existing cluster's file may be lost. The first apply also
// creates the service account signing key.
func isNewCluster(inv *inventory.Inventory, lockFile []byte, keys interface{ Exists(string) bool }) bool {
	return inv.Kubernetes() && len(lockFile) == 0 && !keys.Exists(plan.AuthorityServiceAccount)
}

// prepareReset prepares the reset of a whole cluster. It compiles and downloads nothing.
func prepareReset(inv *inventory.Inventory, how resource.Reset, secret passphrase) (*prepared, error) {
	pkiStore, err := openPKI(inv, secret)
	if err != nil {
		return nil, err
	}
	return &prepared{plan: plan.Dismantle(inv, how), connect: connectTo(inv, pkiStore, nil, true)}, nil
}

// connectTo returns the function that connects to an inventory's hosts. Set standalone when the
// whole cluster is reset: kinstall then does not need to lock a majority of the control-plane and
// etcd hosts.
func connectTo(inv *inventory.Inventory, pkiStore *pki.Store, releases *release.Store, standalone bool) connector {
	return func(o fleet.Options, snapshots provision.Snapshots) connectedFleet {
		o.SSHConfig, o.Standalone = sshConfig(o.Log), standalone
		return &realFleet{Fleet: fleet.New(inv, pkiStore, o), releases: releases, snapshots: snapshots}
	}
}

// sshConfig reads the user's ~/.ssh/config. If the file is invalid, sshConfig prints a warning and
// ignores the file, because the inventory may contain all the required settings.
func sshConfig(printNotice func(string)) *ssh.Config {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil
	}
	config, err := ssh.ReadConfig(filepath.Join(home, ".ssh", "config"))
	if err != nil {
		printNotice(fmt.Sprintf("Warning: ignoring your SSH configuration, because it can't be read: %v", err))
	}
	return config
}

// passphrase is a function that returns the passphrase of the pki directory; see pki.Encryption.
type passphrase = func(isNew bool) (string, error)

func openPKI(inv *inventory.Inventory, secret passphrase) (*pki.Store, error) {
	options, err := pkiOptions(inv, secret)
	if err != nil {
		return nil, err
	}
	return pki.Open(inv.PKI.Dir, options)
}

// pkiOptions returns the inventory's settings for external signers and for the encryption of
// private keys.
func pkiOptions(inv *inventory.Inventory, secret passphrase) (pki.Options, error) {
	options := pki.Options{Signers: map[string]pki.Signer{}}
	for _, described := range inv.PKI.Signers {
		s, err := signer.New(described)
		if err != nil {
			return options, fmt.Errorf("signer %q at %s: %w", described.Kind, described.Place, err)
		}
		for _, name := range described.Authorities {
			if !inv.Kubernetes() && name != plan.AuthorityEtcd {
				continue // without Kubernetes, only the etcd CA is used
			}
			options.Signers[name] = s
		}
	}
	if e := inv.PKI.Encryption; e != nil {
		options.Encryption = &pki.Encryption{Recipients: e.Recipients, IdentityFile: e.IdentityFile, Place: e.Place}
		if e.Passphrase {
			options.Encryption.Passphrase = secret
		}
	}
	return options, nil
}

// releasesOf opens the store from which binaries, images and other artifacts are downloaded. It
// also fetches and returns the digest of each artifact that neither the inventory nor the lock file
// pins.
func releasesOf(ctx context.Context, inv *inventory.Inventory, lock *inventory.Lock) (*release.Store, map[string]string, error) {
	images := map[string]release.Image{}
	var unknown []release.Wanted
	for _, r := range plan.Releases(inv) {
		if r.Registry {
			images[r.Location] = release.Image{Reference: r.Image, Architecture: r.Architecture}
		}
		if inv.Artifacts.SHA256[r.PinName()] == "" && (!r.Pinned() || lock.Artifacts[r.Location] == "") {
			unknown = append(unknown, wanted(r))
		}
	}
	store, err := release.New(release.Config{Source: inv.Artifacts.Source, CAFile: inv.Artifacts.CAFile, Pinned: inv.Artifacts.SHA256, Images: images})
	if err != nil {
		return nil, nil, err
	}
	digests, err := store.Digests(ctx, unknown)
	return store, digests, err
}

func wanted(r plan.Release) release.Wanted {
	return release.Wanted{Name: r.PinName(), Version: r.Version, Location: r.Location, ChecksumLocation: r.Checksum.Location}
}

// realFleet implements connectedFleet with a Fleet and an Executor.
type realFleet struct {
	*fleet.Fleet
	releases  *release.Store
	snapshots provision.Snapshots
}

// Apply implements connectedFleet.
func (f *realFleet) Apply(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
	executor := &provision.Executor{Fleet: f.Fleet, Releases: f.releases, Snapshots: f.snapshots, Notify: notify}
	return executor.Apply(ctx, d)
}

// Look implements connectedFleet.
func (f *realFleet) Look(ctx context.Context, d *plan.Delta, checks []resource.Check) map[resource.Check]error {
	return (&provision.Executor{Fleet: f.Fleet}).Look(ctx, d, checks)
}

// A login describes the user that a kubeconfig authenticates as. The zero value is an
// administrator, whose certificate is valid for the inventory's cert_validity.
type login struct {
	user      string
	groups    []string
	validity  time.Duration
	namespace string
}

// kubeconfig returns a kubeconfig with a new certificate and key. It first calls the check function
// to compare the pki directory with the cluster. The kubeconfig uses the endpoint's IP address if
// there is one, because the local machine may be unable to resolve the endpoint's name.
func kubeconfig(ctx context.Context, inv *inventory.Inventory, secret passphrase, who login, check func(*plan.Plan) error) ([]byte, error) {
	store, err := openPKI(inv, secret)
	if err != nil {
		return nil, err
	}
	if err := check(plan.PKIPlan(inv, store)); err != nil {
		return nil, err
	}
	if !store.Exists(plan.AuthorityKubernetes) {
		return nil, usageError(fmt.Sprintf("if the cluster is installed, run `kinstall recover %s`; if not, `kinstall apply %[1]s` installs it", inv.Path), "%s has no Kubernetes CA", inv.PKI.Dir)
	}
	spec := resource.Certificate{
		Authority: plan.AuthorityKubernetes, CommonName: "kubernetes-admin", Organization: []string{"system:masters"},
		Client: true, Validity: inv.Cluster.CertValidity, RenewBefore: inv.Cluster.CertRenewBefore, Key: resource.KeyAlgorithm(inv.PKI.KeyAlgorithm),
	}
	if who.user != "" {
		spec.CommonName, spec.Organization = who.user, who.groups
	}
	if who.validity > 0 {
		spec.Validity, spec.RenewBefore = who.validity, 0
	}
	certificate, key, err := store.Issue(ctx, spec)
	if err != nil {
		return nil, err
	}
	if issued, err := resource.ParseCertificate(certificate); err != nil {
		return nil, err
	} else if who.validity > 0 && time.Until(issued.NotAfter) > who.validity+time.Minute {
		return nil, usageError("configure the signer to use the requested validity, or omit -valid", "the CA's signer issued a certificate that expires at %s, which exceeds the requested validity of %s", issued.NotAfter.UTC().Format(time.RFC3339), who.validity)
	}
	bundle, err := store.Bytes(plan.AuthorityKubernetes, resource.PartBundle)
	if err != nil {
		return nil, err
	}
	host := inv.Cluster.Endpoint.Host
	if address := inv.Cluster.Endpoint.Address; address.IsValid() {
		host = address.String()
	}
	server := "https://" + net.JoinHostPort(host, strconv.Itoa(inv.Cluster.Endpoint.Port))
	return pki.KubeconfigWithNodes(inv.Cluster.Name, server, fallbackServers(inv), who.user, who.namespace, bundle, certificate, key), nil
}

// fallbackServers returns the URL of each API server, keyed by node name. A kubeconfig includes
// these URLs so that users can still reach the API if the endpoint's machine fails. The result is
// nil if the endpoint is not the address of one host, or if there is only one control-plane node.
func fallbackServers(inv *inventory.Inventory) map[string]string {
	nodes := inv.With(inventory.RoleMaster)
	if len(nodes) < 2 || !slices.ContainsFunc(inv.Hosts, func(h inventory.Host) bool { return h.Address == inv.Cluster.Endpoint.Address }) {
		return nil
	}
	servers := map[string]string{}
	for _, h := range nodes {
		servers[h.Name] = "https://" + net.JoinHostPort(h.Address.String(), strconv.Itoa(inventory.APIPort))
	}
	return servers
}
