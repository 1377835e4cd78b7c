package release

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan/panics"
)

// Digest returns the expected lower-case hex SHA-256 of a file. It uses the first of these that
// applies:
//
//   - the digest pinned for w.Name;
//   - the source's checksum file or, without one, GitHub's release metadata;
//   - the actual digest of a local file;
//   - for an image without a published archive, the digest of the archive that
//     is pulled into the cache, and likewise for a chart from a repository.
//
// A mirror or directory may provide a checksum file LOCATION.sha256 where the official source has
// none, for example for image archives.
func (s *Store) Digest(ctx context.Context, w Wanted) (string, error) {
	if digest, ok := s.pinned[w.Name]; ok {
		return digest, nil
	}
	at, err := s.locate(w.Location)
	if err != nil {
		return "", fmt.Errorf("find digest of %s: %w", w.title(), err)
	}
	if image, ok := s.fromRegistry(w.Location); ok {
		digest, err := s.pull(ctx, image, nil)
		if err != nil {
			return "", fmt.Errorf("find digest of %s: %w", w.title(), err)
		}
		return digest, nil
	}
	if chart, ok := s.fromRepository(w.Location); ok {
		return s.pullChart(ctx, chart)
	}
	if at.path != "" { // report a missing file now, not in the middle of an apply
		if _, err := os.Stat(at.path); isMissing(err) {
			return "", fmt.Errorf("find digest of %s: %w", w.title(), missingFileError(at.path, s.versions(w)))
		}
	}
	digest, err := s.digestFromChecksumFile(ctx, w, at)
	if isMissing(err) && at.path != "" {
		digest, err = s.HashFile(ctx, at.path)
	}
	if err != nil {
		return "", fmt.Errorf("find digest of %s: %w", w.title(), err)
	}
	return digest, nil
}

// The method title names the file in errors: "kubelet 1.36.3".
func (w Wanted) title() string {
	if w.Version == "" {
		return w.Name
	}
	return w.Name + " " + w.Version
}

// The method versions returns the versions in which the source directory has the file w, sorted as
// text. It returns nil if the source is not a directory.
func (s *Store) versions(w Wanted) []string {
	if w.Version == "" || s.dir == "" || !strings.Contains(w.Location, w.Version) {
		return nil
	}
	first, _, _ := strings.Cut(w.Location, w.Version)
	folder, prefix := path.Split(first) // "dl.k8s.io/release/", "v"
	entries, err := os.ReadDir(filepath.Join(s.dir, filepath.FromSlash(folder)))
	if err != nil {
		return nil // the source has no version of this file
	}
	var found []string
	for _, entry := range entries {
		version, ok := strings.CutPrefix(entry.Name(), prefix)
		if !ok {
			continue
		}
		if _, err := os.Stat(filepath.Join(s.dir, filepath.FromSlash(strings.ReplaceAll(w.Location, w.Version, version)))); err == nil {
			found = append(found, version)
		}
	}
	return found
}

func noChecksum(name, location string) error {
	return &hintedError{
		fmt.Errorf("%s: the source publishes no SHA-256 for this file", location),
		fmt.Sprintf("pin it in the inventory: artifacts { sha256 = { %q = \"…\" } }", name),
	}
}

// digestFromChecksumFile reads the digest from the source's checksum file. If there is none, the
// error satisfies isMissing.
func (s *Store) digestFromChecksumFile(ctx context.Context, w Wanted, at target) (string, error) {
	location := w.ChecksumLocation
	switch {
	case filepath.IsAbs(w.Location): // a user's own file has no checksum file in the source
		return "", fs.ErrNotExist
	case location == "" && (s.mirror != nil || at.path != ""):
		location = w.Location + ".sha256"
	case location == "":
		return s.digestFromGitHub(ctx, w)
	}
	from, err := s.locate(location)
	if err != nil {
		return "", err
	}
	data, err := s.readSmall(ctx, from)
	if err != nil {
		if isMissing(err) && from.url != nil {
			return "", errors.Join(noChecksum(w.Name, w.Location), err)
		}
		return "", err
	}
	digest, err := parseChecksum(data, w.Location)
	if err != nil {
		return "", fmt.Errorf("%s: %w", from, err)
	}
	return digest, nil
}

// digestFromGitHub reads the digest of a release asset from GitHub's API, for projects that publish
// no checksum file (https://docs.github.com/en/rest/releases/releases#get-a-release-by-tag-name).
func (s *Store) digestFromGitHub(ctx context.Context, w Wanted) (string, error) {
	parts := strings.Split(w.Location, "/") // github.com/OWNER/PROJECT/releases/download/TAG/FILE
	if len(parts) != 7 || parts[0] != "github.com" {
		return "", noChecksum(w.Name, w.Location)
	}
	from, err := s.locate(path.Join("api.github.com/repos", parts[1], parts[2], "releases/tags", parts[5]))
	if err != nil {
		return "", err
	}
	data, err := s.readSmall(ctx, from)
	if err != nil {
		return "", errors.Join(noChecksum(w.Name, w.Location), err)
	}
	var release struct {
		Assets []struct{ Name, Digest string }
	}
	if err := json.Unmarshal(data, &release); err != nil {
		return "", fmt.Errorf("%s: %w", from, err)
	}
	for _, asset := range release.Assets {
		if digest, ok := strings.CutPrefix(asset.Digest, "sha256:"); ok && asset.Name == parts[6] {
			return parseChecksum([]byte(digest), w.Location)
		}
	}
	return "", noChecksum(w.Name, w.Location)
}

// Digests returns the digests of several files, by location. It continues after an error, and
// returns the digests it found along with all errors joined. It stops at a server that can't be
// reached, because the other lookups would probably fail in the same way.
func (s *Store) Digests(ctx context.Context, wanted []Wanted) (map[string]string, error) {
	digests, errs := make([]string, len(wanted)), make([]error, len(wanted))
	var group panics.Group
	group.SetLimit(parallel)
	lookups, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for i, w := range wanted {
		group.Go(func() error {
			digests[i], errs[i] = s.Digest(lookups, w)
			if failed, ok := errors.AsType[*net.OpError](errs[i]); ok && (failed.Op == "dial" || failed.Op == "proxyconnect") {
				stop(errs[i])
			}
			return nil
		})
	}
	_ = group.Wait()
	if err := ctx.Err(); err != nil {
		return nil, err // report the cancellation only once
	}
	found := map[string]string{}
	for i, w := range wanted {
		if errs[i] == nil {
			found[w.Location] = digests[i]
		}
	}
	if err := context.Cause(lookups); err != nil {
		return found, fmt.Errorf("%s can't be looked up: %w", english.Count(len(wanted)-len(found), "digest"), err)
	}
	return found, errors.Join(errs...)
}

// parseChecksum returns the digest that a checksum file lists for location. The file holds either a
// bare hex digest, or lines from sha256sum ("HEX FILE" or "HEX *FILE"). A line matches if the
// location's path ends with FILE. Other lines are ignored. That includes any signature, because
// HTTPS already protects the file's integrity.
func parseChecksum(data []byte, location string) (string, error) {
	if bare := strings.ToLower(strings.TrimSpace(string(data))); isDigest(bare) {
		return bare, nil
	}
	found := ""
	for line := range strings.Lines(string(data)) {
		digest, file, ok := strings.Cut(strings.TrimSpace(line), " ")
		if digest = strings.ToLower(digest); !ok || !isDigest(digest) {
			continue
		}
		file = strings.TrimPrefix(strings.TrimPrefix(strings.TrimLeft(file, " "), "*"), "./")
		if file == "" || !strings.HasSuffix("/"+location, "/"+file) {
			continue
		}
		if found != "" && found != digest {
			return "", fmt.Errorf("it lists two different digests for %s", file)
		}
		found = digest
	}
	if found == "" {
		return "", fmt.Errorf("it lists no SHA-256 for %s", path.Base(location))
	}
	return found, nil
}
