package release

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"regexp"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// RegistryLocation returns the location under which a registry's manifest or blob can be fetched.
// The argument kind is "manifests" or "blobs".
func RegistryLocation(repository, kind, sha256 string) string {
	return repository + "/" + kind + "/sha256-" + sha256
}

var registryLocation = regexp.MustCompile(`^(.+)/(manifests|blobs)/sha256-([0-9a-f]{64})$`)

func (s *Store) registryOptions(ctx context.Context) []remote.Option {
	return []remote.Option{remote.WithContext(ctx), remote.WithTransport(httpsOnly{s.transport}), remote.WithAuthFromKeychain(authn.DefaultKeychain)}
}

// pullFile downloads a manifest or blob from its registry and returns its digest. The location must
// have the form that RegistryLocation returns.
func (s *Store) pullFile(ctx context.Context, location string, to io.Writer) (string, error) {
	parts := registryLocation.FindStringSubmatch(location)
	reference := parts[1] + "@sha256:" + parts[3]
	content, err := s.openInRegistry(ctx, reference, parts[2] == "manifests")
	if err != nil {
		return "", registryError(reference, err)
	}
	defer content.Close()
	hash := sha256.New()
	if _, err := io.Copy(io.MultiWriter(to, hash), content); err != nil {
		return "", registryError(reference, err)
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

func (s *Store) openInRegistry(ctx context.Context, reference string, manifest bool) (io.ReadCloser, error) {
	digest, err := name.NewDigest(reference)
	if err != nil {
		return nil, err
	}
	if manifest {
		found, err := remote.Get(digest, s.registryOptions(ctx)...)
		if err != nil {
			return nil, err
		}
		return io.NopCloser(bytes.NewReader(found.Manifest)), nil
	}
	blob, err := remote.Layer(digest, s.registryOptions(ctx)...)
	if err != nil {
		return nil, err
	}
	return blob.Compressed()
}
