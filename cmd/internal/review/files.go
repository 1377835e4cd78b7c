package review

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/addon"
	"github.com/kinstall/kinstall/provision/cluster"
)

// readFiles reads the files of plan.OperatorFiles, and renders the charts.
func (s *side) readFiles(ctx context.Context, download bool, other *side) (diags hcl.Diagnostics) {
	fetch := func(context.Context, string, string) (string, error) { return "", errOffline }
	if download {
		public := *s.inv
		if !strings.HasPrefix(public.Artifacts.Source, "https://") && !strings.HasPrefix(public.Artifacts.Source, "http://") {
			public.Artifacts.Source = ""
		}
		if _, err := s.read(public.Artifacts.CAFile); err != nil {
			public.Artifacts.CAFile = ""
		}
		fetch = func(ctx context.Context, location, sha256 string) (string, error) {
			path, err := addon.FetchFrom(&public)(ctx, location, sha256)
			if err != nil { // it matters only if the add-on changes
				s.failed, err = cmp.Or(s.failed, err), errOffline
			}
			return path, err
		}
	}
	report := func(err error, at *hcl.Range) {
		if refused, ok := errors.AsType[*hcl.Diagnostic](err); ok {
			diags = append(diags, refused)
		} else if err != nil {
			diags = append(diags, &hcl.Diagnostic{Severity: hcl.DiagError, Summary: "File not readable", Detail: strings.TrimRight(err.Error(), ".\n") + ".", Subject: at})
		}
	}
	addon.PinCharts(s.inv, s.lock.Artifacts, other.lock.Artifacts)
	for _, a := range s.inv.Addons {
		a.Manifests = slices.DeleteFunc(a.Manifests, func(path string) bool { // before a folder is listed
			if _, remote := inventory.ParseRemote(path); remote {
				return false
			}
			_, err := s.resolve(path)
			report(err, &a.Block)
			return err != nil
		})
		addon.ExpandFolders(a)
		for _, path := range a.Manifests {
			report(s.readManifest(ctx, a, path, fetch), &a.Block)
		}
		if a.Chart != "" {
			report(s.renderChart(ctx, a, fetch), &a.Block)
		}
	}
	for _, path := range plan.OperatorFiles(s.inv) {
		if _, done := s.files[path]; !done {
			report(s.readOther(path), nil)
		}
	}
	return diags
}

func (s *side) readManifest(ctx context.Context, a *inventory.Addon, path string, fetch addon.Fetch) (err error) {
	if s.files[path], err = addon.ReadUntrusted(ctx, a, path, s.checkout, fetch); err == nil {
		if s.secrets[s.name(path)] != "" && (len(s.files[path]) == 0 || s.files[path][0] == '#') { // encrypted as a whole
			s.files[path] = plan.Unread(nil)
		}
		return nil
	}
	if !strings.Contains(err.Error(), errOffline.Error()) && !strings.Contains(err.Error(), exec.ErrNotFound.Error()) { // kustomize keeps only the text
		return err
	}
	s.files[path] = plan.Unread(nil)
	if _, remote := inventory.ParseRemote(path); remote {
		s.remote[a.Name] += path
		return nil
	}
	// kustomize has stopped at the URL, so cover its folder, and each path outside that a file there names.
	for paths, i := []string{path}, 0; i < len(paths); i++ {
		err := s.walk(paths[i], func(file string) error {
			content, err := s.read(file)
			s.remote[a.Name] = resource.SHA256(append(content, s.remote[a.Name]...))
			dir, _ := s.resolve(filepath.Dir(file)) // kustomize starts from the target of a link
			for _, name := range upward.FindAllString(string(content), -1) {
				if next, err := s.resolve(filepath.Join(dir, name)); err == nil && !slices.Contains(paths, next) && strings.Contains(filepath.Base(file), "ustomization") {
					paths = append(paths, next)
				}
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

var upward = regexp.MustCompile(`[^\s"'\[,]*\.\./[^\s"'\],}]*`)

// omit leaves out the objects that the other side can't read, which would look created or deleted.
func (s *side) omit(addons []string, other *side) {
	unread := plan.Unread(nil)
	for _, a := range s.inv.Addons {
		for _, path := range a.Manifests {
			if slices.Contains(addons, a.Name) || bytes.Equal(other.files[filepath.Join(other.root, s.name(path))], unread) {
				s.files[path] = unread
			}
		}
		if a.Chart != "" && slices.Contains(addons, a.Name) {
			s.charts[releaseOf(a)] = plan.OfflineChart{Digest: s.remote[a.Name]}
		}
	}
}

func releaseOf(a *inventory.Addon) string { return cmp.Or(a.Namespace, "default") + "/" + a.Name }

func (s *side) renderChart(ctx context.Context, a *inventory.Addon, fetch addon.Fetch) error {
	name := releaseOf(a)
	s.files[plan.Rendered(a)] = nil
	chart, err := addon.LoadUntrusted(ctx, a, s.inv.Cluster.Version, s.checkout, fetch)
	if err == nil {
		rendered := cluster.RenderOffline(chart)
		if slices.ContainsFunc(a.ValuesFiles, func(file string) bool { return s.secrets[s.name(file)] != "" }) {
			upgrade := rendered.Upgrade
			rendered.Invalid = "" // the chart may reject only the placeholders
			rendered.Upgrade = func() plan.OfflineChart {
				r := upgrade()
				r.Invalid = ""
				return r
			}
		}
		s.charts[name] = rendered
	}
	if !errors.Is(err, errOffline) {
		return err
	}
	s.charts[name] = plan.OfflineChart{}
	s.remote[a.Name] += fmt.Sprintf("%#v", []any{name, a.Repository, a.Chart, a.Version, a.ChartSHA256, a.Values, a.API})
	for _, file := range a.ValuesFiles {
		content, err := s.read(file)
		if s.remote[a.Name] += resource.SHA256(content); err != nil {
			return err
		}
	}
	return nil
}

// readOther reads a file that belongs to no add-on. A secret file may be encrypted or unavailable.
func (s *side) readOther(path string) error {
	content, err := s.read(path)
	switch secret := plan.IsSecretFile(s.inv, path); {
	case err != nil && s.hasFile(path): // too large
	case err != nil && (secret || filepath.Dir(path) == s.inv.PKI.Dir && errors.Is(err, fs.ErrNotExist)):
		content, err, s.absent = plan.Unread([]byte(filepath.Base(path))), nil, append(s.absent, path)
	case secret && addon.IsEncrypted(content):
		content = plan.Unread(content)
	case addon.IsEncrypted(content):
		return pipeline.EncryptedPublicFile(path)
	}
	s.files[path] = content
	return err
}

// borrow takes the secret files that only the other side has, because git ignores them.
func (s *side) borrow(other *side, tracked map[string]bool) {
	for _, path := range s.absent {
		if content, ok := other.files[filepath.Join(other.root, s.name(path))]; ok && !tracked[s.name(path)] {
			s.files[path] = content
		}
	}
}
