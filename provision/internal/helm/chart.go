// Package helm plans, installs, upgrades and uninstalls Helm releases with Helm's own pkg/action.
package helm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"helm.sh/helm/v4/pkg/chart/loader/archive"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/internal/sops"
)

// Chart is the Helm chart of an add-on, together with the add-on's values. It holds the chart's
// files in memory and never changes, so apply installs exactly the files that were planned.
type Chart struct {
	Name, Namespace string // name and namespace of the Helm release
	Title           string // "NAME-VERSION", as `helm list` shows it
	Digest          string // digest of the chart's files
	ValuesDigest    string

	version     string
	kubernetes  string
	groups      []string // API groups that a template may test for or look up
	apiVersions []string // versions of these groups, as GROUP/VERSION and GROUP/VERSION/KIND
	files       []*archive.BufferedFile
	crdFiles    []chart.CRD
	values      []byte                             // the add-on's values, as JSON
	ciphertexts map[string]string                  // the file of each value that is encrypted with SOPS
	ignored     func(kind, name string) [][]string // see inventory.Addon.IgnoredFields
}

// InputError is a mistake in a chart or in its values.
type InputError struct {
	Err    error
	Remedy string
}

// Error implements error.
func (e *InputError) Error() string { return e.Err.Error() }

const valuesRemedy = "Correct values or values_files; `helm show values CHART` lists the chart's values."

// Load reads an add-on's chart from a local path, and checks that the chart supports the given
// Kubernetes version. Every error is an *InputError.
func Load(a *inventory.Addon, path, kubernetes string) (*Chart, error) {
	return LoadWith(a, path, kubernetes, func(file string) ([]byte, error) {
		text, err := inventory.ReadWholeFile(file)
		if err != nil {
			return nil, err
		}
		return sops.Decrypt(file, text)
	})
}

// LoadWith is like Load, with another function to read the values files.
func LoadWith(a *inventory.Addon, path, kubernetes string, read func(string) ([]byte, error)) (*Chart, error) {
	loaded, err := loadPath(path)
	if err != nil {
		return nil, &InputError{err, "Specify the .tgz that `helm pull` downloads, or a chart's folder. An unpacked chart can have at most 300 MiB."}
	}
	for _, d := range loaded.Metadata.Dependencies {
		if !slices.ContainsFunc(loaded.Dependencies(), func(c *chart.Chart) bool { return c.Name() == d.Name }) {
			return nil, &InputError{fmt.Errorf("it depends on the chart %s, which is missing from its charts folder", d.Name), "Run `helm dependency build` in the chart's folder."}
		}
	}
	if loaded.Metadata.Type == "library" {
		return nil, &InputError{errors.New("it is a library chart, which can't be installed"), "Specify a chart that uses it."}
	}
	if wanted := loaded.Metadata.KubeVersion; wanted != "" && !chartutil.IsCompatibleRange(wanted, "v"+kubernetes) {
		return nil, &InputError{fmt.Errorf("it requires Kubernetes %s, but the cluster has %s", wanted, kubernetes), "Use another version of the chart."}
	}
	if err := chartutil.ValidateReleaseName(a.Name); err != nil {
		return nil, &InputError{err, "Give the add-on a shorter name."}
	}
	c := &Chart{Name: a.Name, Namespace: cmp.Or(a.Namespace, "default"), Title: title(loaded), version: loaded.Metadata.Version, kubernetes: kubernetes, ignored: a.IgnoredFields}
	if c.values, err = valuesOf(a, loaded.Name(), read); err != nil {
		return nil, &InputError{err, valuesRemedy}
	}
	digests := make([]string, len(loaded.Raw))
	for i, f := range loaded.Raw {
		c.files = append(c.files, &archive.BufferedFile{Name: f.Name, ModTime: f.ModTime, Data: f.Data})
		digests[i] = digest([]byte(f.Name), f.Data)
	}
	slices.Sort(digests)
	c.Digest, c.ValuesDigest = digest([]byte(strings.Join(digests, ""))), digest(c.values)
	if err := chartutil.ProcessDependencies(loaded, c.newValues()); err != nil { // drops disabled subcharts
		return nil, &InputError{c.credentials().Error(err), valuesRemedy}
	}
	if hasEncryptedDefaults(loaded) && !slices.Contains(a.ValuesFiles, filepath.Join(path, "values.yaml")) {
		return nil, &InputError{errors.New("its own values.yaml is encrypted with SOPS"), "Move the secrets to a file in values_files."}
	}
	c.crdFiles, c.ciphertexts = loaded.CRDObjects(), ciphertextsOf(loaded)
	c.findAPIVersions(loaded)
	return c, nil
}

func loadPath(path string) (*chart.Chart, error) {
	info, err := os.Stat(path)
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, cause.Err // omit the path from the error, because the caller prints it
	}
	if info.IsDir() {
		if _, err := chartutil.IsChartDir(path); err != nil { // check this first, because loader.Load reads every file before it fails
			return nil, err
		}
	}
	return loader.Load(path)
}

func title(c *chart.Chart) string {
	if c == nil || c.Metadata == nil {
		return ""
	}
	return c.Metadata.Name + "-" + c.Metadata.Version
}

func digest(parts ...[]byte) string {
	sum := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(sum, "%d:", len(part))
		sum.Write(part)
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// valuesOf merges an add-on's values as `helm install -f` does. Values in the inventory override
// the values files.
func valuesOf(a *inventory.Addon, chartName string, read func(string) ([]byte, error)) ([]byte, error) {
	own, err := yaml.Marshal(a.Values)
	if err != nil {
		return nil, err
	}
	values := map[string]any{}
	add := func(text []byte) error {
		more, err := loader.LoadValues(bytes.NewReader(text))
		values = loader.MergeMaps(values, more)
		return err
	}
	for _, file := range a.ValuesFiles {
		text, err := read(file)
		if err == nil {
			err = add(text)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	if err := add(own); err != nil {
		return nil, err
	}
	if a.API.Host != "" {
		values = loader.MergeMaps(apiValues(chartName, a.API, values), values)
	}
	return json.Marshal(values)
}

// apiValues returns the values that tell a network's chart the address of the API, unless the
// user's values do that.
func apiValues(chartName string, api inventory.Endpoint, own map[string]any) map[string]any {
	switch {
	case chartName == "cilium" && own["k8sServiceHost"] == nil && own["k8sServiceHostRef"] == nil:
		return map[string]any{"k8sServiceHost": api.Host, "k8sServicePort": api.Port}
	case chartName == "tigera-operator" && own["kubernetesServiceEndpoint"] == nil:
		return map[string]any{"kubernetesServiceEndpoint": map[string]any{"host": api.Host, "port": strconv.Itoa(api.Port)}}
	}
	return nil
}

// With returns a copy of the chart, in which the given values override the add-on's.
func (c *Chart) With(values map[string]any) (*Chart, error) {
	merged, err := json.Marshal(loader.MergeMaps(c.newValues(), values))
	other := *c
	other.values, other.ValuesDigest = merged, digest(merged)
	return &other, err
}

// newValues returns a new copy of the add-on's values. Each Helm call needs its own copy, because
// Helm modifies the values.
func (c *Chart) newValues() map[string]any {
	var values map[string]any
	if err := json.Unmarshal(c.values, &values); err != nil {
		panic(err) // can't happen, because Load encoded the values as JSON
	}
	return values
}

func (c *Chart) credentials() redact.Set {
	set := redact.Set{}
	set.AddCredentials(c.newValues())
	return set
}

// newChart returns a new copy of the chart in Helm's format. Each Helm call needs its own copy,
// because Helm modifies the chart.
func (c *Chart) newChart() (*chart.Chart, error) {
	loaded, err := loader.LoadFiles(c.files)
	if err != nil {
		return nil, err
	}
	eachChart(loaded, func(c *chart.Chart) {
		if remoteSchema.Match(c.Schema) {
			c.Schema = nil
		}
	})
	return loaded, nil
}

// remoteSchema matches a values.schema.json that refers to a schema on a remote server. Helm would
// download that schema, so a chart could make kinstall connect to any server. To prevent this,
// newChart drops a matching values.schema.json, and the values are not validated.
var remoteSchema = regexp.MustCompile(`"\$(ref|dynamicRef|recursiveRef)"\s*:\s*"[^#]|"\$schema"\s*:\s*"https?:[\\/]+([^\\/j]|j[^s])`)

func eachChart(c *chart.Chart, visit func(*chart.Chart)) {
	visit(c)
	for _, d := range c.Dependencies() {
		eachChart(d, visit)
	}
}

// findAPIVersions finds the API versions whose availability the chart may test, and stores them in
// c.apiVersions and c.groups. Helm does not report which API versions a template tests. However,
// each such version must appear in a template or in the values. So findAPIVersions collects all
// text there that looks like an API version, except the apiVersion fields of objects.
func (c *Chart) findAPIVersions(loaded *chart.Chart) {
	versions, groups := map[string]bool{}, map[string]bool{}
	separates := func(r rune) bool {
		return r != '/' && r != '.' && r != '-' && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}
	scan := func(text []byte) {
		for line := range bytes.Lines(text) {
			plain := bytes.HasPrefix(bytes.TrimLeft(line, " -"), []byte("apiVersion:")) && !bytes.Contains(line, []byte("{{"))
			if plain || !bytes.Contains(line, []byte("/v")) {
				continue
			}
			for word := range bytes.FieldsFuncSeq(line, separates) {
				group, rest, _ := bytes.Cut(word, []byte("/v"))
				if len(group) > 0 && len(rest) > 0 && unicode.IsDigit(rune(rest[0])) && !bytes.ContainsRune(group, '/') {
					versions[string(word)], groups[string(group)] = true, true
				}
			}
		}
	}
	scan(c.values)
	eachChart(loaded, func(c *chart.Chart) {
		for _, f := range c.Templates {
			scan(f.Data)
		}
		defaults, _ := json.Marshal(c.Values) // can't fail, because the values were parsed from YAML
		scan(defaults)
	})
	c.apiVersions, c.groups = slices.Sorted(maps.Keys(versions)), slices.Sorted(maps.Keys(groups))
}

// Groups returns the API groups that the chart may test for, and the groups of the given objects.
func (c *Chart) Groups(objects ...Object) []string {
	groups := slices.Clone(c.groups)
	for _, o := range objects {
		groups = append(groups, o.GroupVersionKind().Group)
	}
	slices.Sort(groups)
	return slices.DeleteFunc(slices.Compact(groups), func(group string) bool { return group == "" })
}

// CRDs returns the objects in the crds folders of the chart and its enabled subcharts.
func (c *Chart) CRDs() ([]Object, error) {
	var all []Object
	for _, file := range c.crdFiles {
		objects, err := parse(string(file.File.Data))
		if err != nil {
			return nil, &InputError{fmt.Errorf("%s: %w", file.Filename, err), "Correct the file."}
		}
		all = append(all, objects...)
	}
	return all, nil
}
