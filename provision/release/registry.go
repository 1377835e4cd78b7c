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

// registryOptions returns the options for a request to a registry. If login is nil, the request
// uses the credentials of `docker login`.
func (s *Store) registryOptions(ctx context.Context, login authn.Authenticator) []remote.Option {
	auth := remote.WithAuthFromKeychain(dockerLogin{})
	if login != nil {
		auth = remote.WithAuth(login)
	}
	return []remote.Option{remote.WithContext(ctx), remote.WithTransport(httpsOnly{s.transport}), auth}
}

// dockerLogin provides the credentials of `docker login`. If they can't be read, for example because
// the program that credsStore names is gone, public images stay available.
type dockerLogin struct{}

// Resolve implements authn.Keychain.
func (dockerLogin) Resolve(registry authn.Resource) (authn.Authenticator, error) {
	if login, err := authn.DefaultKeychain.Resolve(registry); err == nil {
		return login, nil
	}
	return authn.Anonymous, nil
}

// pullFile downloads a manifest or blob from its registry and returns its digest. The location must
// have the form that RegistryLocation returns.
func (s *Store) pullFile(ctx context.Context, location string, to io.Writer) (string, error) {
	parts := registryLocation.FindStringSubmatch(location)
	reference := parts[1] + "@sha256:" + parts[3]
	content, err := s.openWithLogin(ctx, reference, parts[2] == "manifests")
	if err != nil {
		return "", err
	}
	defer content.Close()
	hash := sha256.New()
	if _, err := io.Copy(io.MultiWriter(to, hash), content); err != nil {
		return "", registryError(reference, err)
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

func openInRegistry(digest name.Digest, manifest bool, options []remote.Option) (io.ReadCloser, error) {
	if manifest {
		found, err := remote.Get(digest, options...)
		if err != nil {
			return nil, err
		}
		return io.NopCloser(bytes.NewReader(found.Manifest)), nil
	}
	blob, err := remote.Layer(digest, options...)
	if err != nil {
		return nil, err
	}
	return blob.Compressed()
}
