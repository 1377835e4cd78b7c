// Package addon reads the sources of add-ons on the local machine: files, folders,
// kustomizations, URLs and charts.
package addon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/hcl/v2"
	"sigs.k8s.io/kustomize/api/konfig"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/kustomize/kyaml/openapi"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/chart"
	"github.com/kinstall/kinstall/provision/internal/helm"
	"github.com/kinstall/kinstall/provision/internal/sops"
	"github.com/kinstall/kinstall/provision/release"
)

// Fetch downloads the file at a location, verifies its digest and returns its local path.
type Fetch func(ctx context.Context, location, sha256 string) (path string, err error)

// ExpandFolders replaces each folder in a.Manifests with the manifest files in that folder, sorted
// by name, so that messages can name the file. It does not expand a kustomization. A folder without
// manifests also stays in the list, so that Read can report it as an error.
func ExpandFolders(a *inventory.Addon) {
	var all []string
	for _, path := range a.Manifests {
		var files []string
		entries, _ := os.ReadDir(path) // empty if path is not a folder
		for _, entry := range entries {
			if name := entry.Name(); !entry.IsDir() && name[0] != '.' && slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(name)) {
				files = append(files, filepath.Join(path, name))
			}
		}
		if len(files) == 0 || isKustomization(path) {
			files = []string{path}
		}
		all = append(all, files...)
	}
	a.Manifests = all
}

// FetchFrom returns a Fetch that uses the inventory's artifact source.
func FetchFrom(inv *inventory.Inventory) Fetch {
	return func(ctx context.Context, location, sha256 string) (string, error) {
		store, err := release.New(release.Config{Source: inv.Artifacts.Source, CAFile: inv.Artifacts.CAFile, Charts: RepositoryCharts(inv)})
		if err == nil && sha256 == "" { // a chart that the lock file does not have yet
			sha256, err = store.Digest(ctx, release.Wanted{Name: filepath.Base(location), Location: location})
		}
		if err != nil {
			return "", err
		}
		return store.Fetch(ctx, location, sha256, nil)
	}
}

// RepositoryCharts returns the value of release.Config.Charts for an inventory.
func RepositoryCharts(inv *inventory.Inventory) map[string]release.Chart {
	charts := map[string]release.Chart{}
	for _, a := range inv.Addons {
		if a.Repository != "" {
			charts[a.ChartLocation()] = release.Chart{Repository: a.Repository, Name: a.Chart, Version: a.Version}
		}
	}
	return charts
}

// PinCharts sets the digest of each chart from a repository. The digests are keyed by location, and
// the first map that has a location wins.
func PinCharts(inv *inventory.Inventory, digests ...map[string]string) {
	for _, a := range inv.Addons {
		if a.Repository == "" {
			continue
		}
		a.ChartSHA256 = inv.Artifacts.SHA256[a.ChartPinName()]
		for _, known := range digests {
			a.ChartSHA256 = cmp.Or(a.ChartSHA256, known[a.ChartLocation()])
		}
	}
}

// chartSource returns the path or URL of an add-on's chart.
func chartSource(a *inventory.Addon) string {
	if a.Repository == "" {
		return a.Chart
	}
	return strings.TrimSuffix("https://"+a.ChartLocation()+"@sha256:"+a.ChartSHA256, "@sha256:")
}

func refuse(a *inventory.Addon, source, hint string, cause error) error {
	summary := "Manifest not usable"
	if source == a.Repository {
		summary = "Chart not usable"
	}
	return &hcl.Diagnostic{
		Severity: hcl.DiagError, Summary: summary, Subject: &a.Block, Extra: &inventory.Advice{Hint: hint},
		Detail: fmt.Sprintf("%s, of the add-on %q: %s.", source, a.Name, strings.TrimRight(cause.Error(), ".\n")),
	}
}

// The function verified returns the local path of a manifest or chart, and downloads it first if it
// is remote. If the download has the wrong digest or is not a chart, the error is a diagnostic for
// the user.
func verified(ctx context.Context, a *inventory.Addon, source string, fetch Fetch) (string, error) {
	path, err := local(ctx, source, fetch)
	if missing, ok := errors.AsType[*release.NoChartError](err); ok {
		return "", refuse(a, a.Repository, missing.Hint(), missing)
	}
	if errors.As(err, new(*release.MismatchError)) && a.Repository != "" && source == chartSource(a) {
		return "", refuse(a, a.Repository, "Find out why. To accept the new chart, remove the line for "+a.ChartLocation()+" from the lock file.",
			fmt.Errorf("the chart %s has changed under the same version, %s: %w", a.Chart, a.Version, err))
	}
	if errors.As(err, new(*release.MismatchError)) || errors.Is(err, errNoChart) {
		return "", refuse(a, source, "Find out why the content is not as expected before you change the digest.", err)
	}
	return path, err
}

// Chart is a Helm chart with its values.
type Chart = helm.Chart

// LoadChart reads an add-on's chart and values. A mistake in the user's input is an
// *hcl.Diagnostic. Any other error means that a file is unavailable.
func LoadChart(ctx context.Context, a *inventory.Addon, kubernetes string, fetch Fetch) (*helm.Chart, error) {
	path, err := verified(ctx, a, chartSource(a), fetch)
	if err != nil {
		return nil, err
	}
	return chart.Load(a, path, kubernetes)
}

// Read returns the content of one of the manifests that plan.ManifestsOf lists for an add-on. If
// that manifest comes from a chart, Read renders the chart without contacting the cluster. A
// mistake in the user's input is an *hcl.Diagnostic. Any other error means that a file is
// unavailable.
func Read(ctx context.Context, a *inventory.Addon, manifest, kubernetes string, fetch Fetch) ([]byte, error) {
	source := manifest
	if manifest == plan.Rendered(a) {
		source = chartSource(a)
	}
	path, err := verified(ctx, a, source, fetch)
	switch {
	case err != nil:
		return nil, err
	case source != manifest:
		return chart.Render(a, path, kubernetes)
	case isKustomization(path):
		content, _, err := kustomize(filesys.MakeFsOnDisk(), path)
		if err != nil {
			return nil, refuse(a, source, kustomizeHint, err)
		}
		return content, nil
	}
	if err := refuseFolder(a, path); err != nil {
		return nil, err
	}
	content, err := inventory.ReadWholeFile(path)
	if err != nil {
		return nil, err
	}
	if content, err = Decrypt(path, content); err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	return content, nil
}

// refuseFolder returns an error for a folder that ExpandFolders has left.
func refuseFolder(a *inventory.Addon, path string) error {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return refuse(a, path, "List its subfolders individually.", errors.New("the folder has no .yaml, .yml or .json file"))
	}
	return nil
}

// Decrypt returns the plaintext of a file that is encrypted with SOPS. It returns any other content
// unchanged.
func Decrypt(path string, content []byte) ([]byte, error) { return sops.Decrypt(path, content) }

// DecryptSecret is like Decrypt, for a file that no plan shows.
func DecryptSecret(path string, content []byte) ([]byte, error) { return sops.Plaintext(path, content) }

// IsEncrypted reports whether a file is encrypted with SOPS.
func IsEncrypted(content []byte) bool { return sops.IsEncrypted(content) }

var errNoChart = errors.New("it is not a Helm chart")

// The function local returns the path of a manifest or chart on the local machine. If the source is
// a URL or an OCI reference, the function downloads it first.
func local(ctx context.Context, source string, fetch Fetch) (string, error) {
	remote, is := inventory.ParseRemote(source)
	switch {
	case !is:
		return source, nil
	case !remote.OCI:
		return fetch(ctx, remote.Location, remote.SHA256)
	}
	path, err := fetch(ctx, release.RegistryLocation(remote.Location, "manifests", remote.SHA256), remote.SHA256)
	if err != nil {
		return "", err
	}
	content, err := inventory.ReadWholeFile(path)
	if err != nil {
		return "", err
	}
	if layer, ok := release.ChartLayer(content); ok {
		return fetch(ctx, release.RegistryLocation(remote.Location, "blobs", layer), layer)
	}
	return "", errNoChart
}

const kustomizeHint = "`kubectl kustomize DIR` must work without flags."

func isKustomization(dir string) bool {
	return slices.ContainsFunc(konfig.RecognizedKustomizationFileNames(), func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	})
}

// schemaMutex guards kustomize's global schema, which the field `openapi` of a kustomization replaces.
var schemaMutex sync.Mutex

// kustomize builds a directory like `kubectl kustomize`, and also returns the files that it read.
func kustomize(from filesys.FileSystem, dir string) (manifest []byte, files []string, err error) {
	schemaMutex.Lock()
	defer schemaMutex.Unlock()
	openapi.ResetOpenAPI()
	disk := &recordingDisk{FileSystem: from}
	options := krusty.MakeDefaultOptions()
	// This option sorts webhooks last, unless the kustomization sets its own order.
	options.Reorder = krusty.ReorderOptionUnspecified
	objects, err := krusty.MakeKustomizer(options).Run(disk, dir)
	if err == nil {
		manifest, err = objects.AsYaml()
	}
	if err == nil && disk.hasURL { // kustomize downloads files without the disk, so they are not decrypted
		for _, o := range objects.Resources() {
			fields, _ := o.Map()
			if o.GetKind() != "SopsSecret" && slices.ContainsFunc(sops.Ciphertexts(fields), func(value string) bool { return !slices.Contains(disk.quoted, value) }) {
				return nil, disk.read, fmt.Errorf("%s %s would get ciphertext from a URL; download the file that is encrypted with SOPS", o.GetKind(), o.GetName())
			}
		}
	}
	return manifest, disk.read, err
}

type recordingDisk struct {
	filesys.FileSystem
	read   []string
	hasURL bool     // a kustomization names a URL
	quoted []string // the ciphertexts that local files have on purpose
}

func (d *recordingDisk) ReadFile(path string) ([]byte, error) {
	content, err := d.FileSystem.ReadFile(path)
	if err != nil {
		return nil, err
	}
	d.read = append(d.read, path)
	if content, err = Decrypt(path, content); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	d.hasURL = d.hasURL || slices.Contains(konfig.RecognizedKustomizationFileNames(), filepath.Base(path)) && strings.Contains(string(content), "://")
	d.quoted = append(d.quoted, sops.Ciphertexts(string(content))...)
	return content, nil
}

// Files returns the local files of an add-on's chart, values and kustomizations. The list may be
// incomplete if a file can't be read.
func Files(a *inventory.Addon) []string {
	files := slices.Clone(a.ValuesFiles)
	_ = filepath.WalkDir(chartSource(a), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, path)
		}
		return err
	})
	for _, path := range a.Manifests {
		if isKustomization(path) {
			_, read, _ := kustomize(filesys.MakeFsOnDisk(), path)
			files = append(files, read...)
		}
	}
	return files
}
