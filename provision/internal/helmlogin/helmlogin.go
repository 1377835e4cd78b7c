// Package helmlogin reads the credentials that `helm registry login` and `helm repo add` have
// stored. It finds Helm's files as the helm command does.
//
// Errors never include the cause from a parser, because that may quote a password.
package helmlogin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"helm.sh/helm/v4/pkg/cli"
	"helm.sh/helm/v4/pkg/helmpath"
	repo "helm.sh/helm/v4/pkg/repo/v1"
	"oras.land/oras-go/v2/registry/remote/auth"
	"oras.land/oras-go/v2/registry/remote/credentials"
)

// Registry returns Helm's credentials for a registry, or nil if Helm has none. It runs the
// credential helper that Helm's registry configuration names.
func Registry(ctx context.Context, registry name.Registry) (authn.Authenticator, error) {
	file, host := cli.New().RegistryConfig, registry.RegistryStr()
	if host == name.DefaultRegistry {
		host = "docker.io"
	}
	var found auth.Credential
	store, err := credentials.NewStore(file, credentials.StoreOptions{})
	if err == nil {
		found, err = store.Get(ctx, credentials.ServerAddressFromRegistry(host))
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s can't be read, or its credential helper failed", file)
	case found == auth.EmptyCredential:
		return nil, nil
	}
	return authn.FromConfig(authn.AuthConfig{
		Username: found.Username, Password: found.Password, IdentityToken: found.RefreshToken, RegistryToken: found.AccessToken,
	}), nil
}

// Login is the user name and password of a chart repository.
type Login struct {
	Repository string // the name from `helm repo add`
	User       *url.Userinfo
}

// Repository returns the login for downloading a file. Login.User is nil if the download needs
// none. The file belongs to the first repository that meets one of these conditions, in this order:
//
//  1. The file is below the repository's URL. The longest URL wins.
//  2. The file is a chart archive that the repository's cached index lists. The repository must
//     have the file's scheme and host, or have pass_credentials_all set.
//  3. The file is a chart archive, and the repository has the file's scheme and host.
func Repository(file *url.URL) (Login, error) {
	settings := cli.New()
	config, err := repo.LoadFile(settings.RepositoryConfig)
	if errors.Is(err, fs.ErrNotExist) {
		return Login{}, nil
	} else if err != nil {
		return Login{}, fmt.Errorf("%s can't be read", settings.RepositoryConfig)
	}
	var below, listed, sameHost Login
	longest := 0
	for _, entry := range config.Repositories {
		if entry == nil {
			continue
		}
		base, err := url.Parse(entry.URL)
		if err != nil {
			continue
		}
		login := Login{Repository: entry.Name, User: base.User}
		if entry.Username != "" && entry.Password != "" {
			login.User = url.UserPassword(entry.Username, entry.Password)
		}
		own, dir := base.Scheme == file.Scheme && strings.EqualFold(base.Host, file.Host), strings.TrimSuffix(base.Path, "/")+"/"
		switch {
		case own && strings.HasPrefix(file.Path, dir):
			if len(dir) > longest || len(dir) == longest && below.User == nil {
				below, longest = login, len(dir)
			}
		case login.User == nil || path.Ext(file.Path) != ".tgz":
			// A host such as a Git server also serves unrelated public files, and may refuse them
			// to a client that sends the wrong credentials.
		case listed.User == nil && (own || entry.PassCredentialsAll) && indexHas(settings.RepositoryCache, entry, file):
			listed = login
		case own && sameHost.User == nil:
			sameHost = login
		}
	}
	switch {
	case longest > 0:
		return below, nil
	case listed.User != nil:
		return listed, nil
	}
	return sameHost, nil
}

// indexHas reports whether Helm's cached index of a repository has a chart with the given URL.
func indexHas(cache string, entry *repo.Entry, file *url.URL) bool {
	index, err := repo.LoadIndexFile(filepath.Join(cache, helmpath.CacheIndexFile(entry.Name)))
	if err != nil {
		return false
	}
	isFile := func(reference string) bool {
		resolved, err := repo.ResolveReferenceURL(entry.URL, reference)
		return err == nil && resolved == file.String()
	}
	for _, versions := range index.Entries {
		if slices.ContainsFunc(versions, func(v *repo.ChartVersion) bool { return v != nil && slices.ContainsFunc(v.URLs, isFile) }) {
			return true
		}
	}
	return false
}
