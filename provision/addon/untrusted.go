package addon

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"

	"sigs.k8s.io/kustomize/kyaml/filesys"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/internal/helm"
	"github.com/kinstall/kinstall/provision/internal/sops"
)

// Checkout decides which files the add-ons of an untrusted inventory may read.
type Checkout interface {
	// ReadFile must return the result of Mask.
	ReadFile(path string) ([]byte, error)
	// CheckTree returns an error unless a path and everything below it may be read.
	CheckTree(path string) error
}

// Mask replaces the values that are encrypted with SOPS by placeholders.
func Mask(content []byte) []byte { return sops.Mask(content) }

// ReadUntrusted is like Read, but not for charts. The caller must keep a kustomization from starting
// git and from using http.DefaultTransport.
func ReadUntrusted(ctx context.Context, a *inventory.Addon, source string, from Checkout, fetch Fetch) ([]byte, error) {
	path, err := verified(ctx, a, source, fetch)
	switch {
	case err != nil:
		return nil, err
	case path != source:
		content, err := inventory.ReadWholeFile(path)
		return Mask(content), err
	case isKustomization(path):
		disk := &checkoutDisk{FileSystem: filesys.MakeFsOnDisk(), from: from}
		content, _, err := kustomize(disk, path)
		if disk.refused != nil { // kustomize may report a missing kustomization instead
			return nil, disk.refused
		}
		if err != nil {
			return nil, refuse(a, source, kustomizeHint, err)
		}
		return content, nil
	}
	if err := refuseFolder(a, path); err != nil {
		return nil, err
	}
	return from.ReadFile(path)
}

type checkoutDisk struct {
	filesys.FileSystem
	from    Checkout
	refused error
}

// RemoveAll is called after an attempt to clone a repository. If its URL also serves a web page,
// kustomize would only report that page as invalid YAML.
func (d *checkoutDisk) RemoveAll(string) error {
	d.refused = cmp.Or[error](d.refused, &exec.Error{Name: "git", Err: exec.ErrNotFound})
	return nil
}

func (d *checkoutDisk) ReadFile(path string) ([]byte, error) {
	content, err := d.from.ReadFile(path)
	if errors.Is(err, os.ErrPermission) {
		d.refused = err
	}
	return content, err
}

// LoadUntrusted is like LoadChart.
func LoadUntrusted(ctx context.Context, a *inventory.Addon, kubernetes string, from Checkout, fetch Fetch) (*Chart, error) {
	path, err := verified(ctx, a, chartSource(a), fetch)
	if err == nil && path == chartSource(a) {
		err = from.CheckTree(filepath.Clean(path)) // Helm follows links
	}
	if err != nil {
		return nil, err
	}
	chart, err := helm.LoadWith(a, path, kubernetes, from.ReadFile)
	if err != nil {
		return nil, helm.Diagnostic(a, err)
	}
	return chart, nil
}
