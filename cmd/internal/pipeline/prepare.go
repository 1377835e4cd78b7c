package pipeline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision/addon"
	"github.com/kinstall/kinstall/provision/archive"
	"github.com/kinstall/kinstall/provision/pki"
	"github.com/kinstall/kinstall/provision/release"
)

// Prepared holds a compiled plan and the function that connects to its hosts.
type Prepared struct {
	Plan    *plan.Plan
	Sources []saved.Source          // the plan's inputs other than the inventory files
	Charts  map[string]*addon.Chart // keyed by add-on name
	Connect Connector
	Keys    archive.Keys // the keys in the pki directory, which a backup is checked against
	Unread  []string     // the inputs that PrepareStatus has replaced with placeholders
}

// prepare compiles the inventory into a plan. It first opens the pki directory, and fetches the
// artifact digests that the lock file lacks. If the parameter "advance" names a CA or key, the plan
// includes the next stage of its rotation.
func prepare(ctx context.Context, inv *inventory.Inventory, lock *inventory.Lock, secret Passphrase, advance string) (*Prepared, hcl.Diagnostics, error) {
	pkiStore, err := openPKI(inv, secret)
	if err == nil && advance != "" {
		err = pkiStore.Advance(plan.NewAuthority(inv, advance))
	}
	if err != nil {
		return nil, nil, err
	}
	releases, digests, err := Releases(ctx, inv, lock)
	if err != nil {
		return nil, nil, err
	}
	files, charts := map[string][]byte{}, map[string]*addon.Chart{}
	for _, path := range plan.OperatorFiles(inv) {
		if files[path], err = readOperatorFile(ctx, inv, path, charts); err != nil {
			return nil, nil, fmt.Errorf("can't read a file that the inventory references: %w", err)
		}
	}
	return compile(inv, plan.ProposeLock(inv, *lock, digests), pkiStore, releases, files, charts)
}

func compile(inv *inventory.Inventory, proposed inventory.Lock, pkiStore *pki.Store, releases *release.Store, files map[string][]byte, charts map[string]*addon.Chart) (*Prepared, hcl.Diagnostics, error) {
	present, err := inventory.ReadFile(inventory.LockPath(inv.Path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	if isNewCluster(inv, present, pkiStore) {
		proposed.GracefulShutdown = true
	}
	p, diags := plan.Compile(inv, proposed, present, pkiStore, files)
	if diags.HasErrors() {
		return nil, diags, nil
	}
	return &Prepared{Plan: p, Sources: sourcesOf(inv, pkiStore, files), Charts: charts, Connect: connectTo(inv, pkiStore, releases, false), Keys: pkiStore}, diags, nil
}

// isNewCluster reports whether the inventory's Kubernetes cluster has never been applied. A missing
// lock file alone is no proof, because an existing cluster's file may be lost. The first apply also
// creates the service account signing key.
func isNewCluster(inv *inventory.Inventory, lockFile []byte, keys interface{ Exists(string) bool }) bool {
	return inv.Kubernetes() && len(lockFile) == 0 && !keys.Exists(plan.AuthorityServiceAccount)
}

// prepareReset prepares the reset of a whole cluster. It compiles and downloads nothing.
func prepareReset(inv *inventory.Inventory, how resource.Reset, secret Passphrase) (*Prepared, error) {
	pkiStore, err := openPKI(inv, secret)
	if err != nil {
		return nil, err
	}
	return &Prepared{Plan: plan.Dismantle(inv, how), Connect: connectTo(inv, pkiStore, nil, true)}, nil
}

// Releases opens the store from which binaries, images and other artifacts are downloaded. It
// also fetches and returns the digest of each artifact that neither the inventory nor the lock file
// pins.
func Releases(ctx context.Context, inv *inventory.Inventory, lock *inventory.Lock) (*release.Store, map[string]string, error) {
	images := map[string]release.Image{}
	var unknown []release.Wanted
	for _, r := range plan.Releases(inv) {
		if r.Registry {
			images[r.Location] = release.Image{Reference: r.Image, Architecture: r.Architecture}
		}
		if inv.Artifacts.SHA256[r.PinName()] == "" && (!r.Pinned() || lock.Artifacts[r.Location] == "") {
			unknown = append(unknown, Wanted(r))
		}
	}
	mirrors := map[string][]string{}
	for _, registry := range inv.Runtime.Registries {
		mirrors[registry.Name] = registry.Mirrors
	}
	store, err := release.New(release.Config{Source: inv.Artifacts.Source, CAFile: inv.Artifacts.CAFile, Pinned: inv.Artifacts.SHA256, Images: images, Mirrors: mirrors, Access: registryAccess(ctx, inv), Charts: addon.RepositoryCharts(inv)})
	if err != nil {
		return nil, nil, err
	}
	digests, err := store.Digests(ctx, unknown)
	addon.PinCharts(inv, lock.Artifacts, digests)
	return store, digests, err
}

// registryAccess returns the CA and the login that the inventory has for a registry or mirror. The
// files are read only for a pull. A missing file is ignored, because a bundle needs no secrets.
func registryAccess(ctx context.Context, inv *inventory.Inventory) func(string) (release.Access, error) {
	read := func(path string) ([]byte, error) {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return readOperatorFile(ctx, inv, path, nil)
	}
	return func(url string) (release.Access, error) {
		r := inv.Runtime.RegistryAt(url)
		if r == nil {
			return release.Access{}, nil
		}
		ca, caErr := read(r.CAFile)
		password, err := read(r.PasswordFile)
		return release.Access{CA: ca, Username: r.Username, Password: strings.TrimRight(string(password), "\r\n")}, errors.Join(caErr, err)
	}
}

// Wanted describes a release to the store that downloads it.
func Wanted(r plan.Release) release.Wanted {
	return release.Wanted{Name: r.PinName(), Version: r.Version, Location: r.Location, ChecksumLocation: r.Checksum.Location}
}

// sourcesOf returns a plan's inputs other than the inventory files: the local files that the
// inventory references, and the CAs.
func sourcesOf(inv *inventory.Inventory, pkiStore plan.Authorities, files map[string][]byte) []saved.Source {
	var sources []saved.Source
	for path, content := range files {
		sources = append(sources, saved.Source{Name: NameFrom(filepath.Dir(inv.Path), path), Content: content})
	}
	for _, name := range plan.AuthorityNames() {
		content := slices.Concat(pkiStore.Certificate(name), pkiStore.Chain(name), []byte(pkiStore.SHA256(name, resource.PartPublicKey)))
		sources = append(sources, saved.Source{Name: "authority " + name, Content: content})
	}
	return sources
}
