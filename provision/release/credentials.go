package release

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/kinstall/kinstall/provision/internal/helmlogin"
)

// downloadWithLogin is like download, but sends the password of the Helm repository that the file
// belongs to. An unreadable Helm configuration is reported only if the server refuses the request,
// so that public files stay available.
func (s *Store) downloadWithLogin(ctx context.Context, from url.URL, to *os.File, progress func(done, total int64)) (string, error) {
	login, configErr := helmlogin.Repository(&from)
	from.User = login.User
	digest, err := s.download(ctx, &from, to, progress)
	hint := "if the file is in a Helm repository, run `helm repo add NAME URL --username USER`. Otherwise check the proxy settings"
	if login.Repository != "" {
		hint = fmt.Sprintf("to set the password of the Helm repository %q, run `helm repo add %[1]s URL --force-update --username USER`", login.Repository)
	}
	return digest, withLoginHint(err, configErr, hint)
}

// openWithLogin opens a chart's manifest or blob in a registry. Like Helm, it uses the credentials
// of `helm registry login`, and otherwise those of `docker login`.
func (s *Store) openWithLogin(ctx context.Context, reference string, manifest bool) (io.ReadCloser, error) {
	digest, err := name.NewDigest(reference)
	if err != nil {
		return nil, registryError(reference, err)
	}
	login, configErr := helmlogin.Registry(ctx, digest.Registry)
	content, err := openInRegistry(digest, manifest, s.registryOptions(ctx, login))
	if err != nil {
		host, _, _ := strings.Cut(reference, "/")
		return nil, withLoginHint(registryError(reference, err), configErr, fmt.Sprintf("run `helm registry login %s`, and check that the account may pull this chart", host))
	}
	return content, nil
}

// withLoginHint adds a hint to err if the server answered with 401 or 403. The argument configErr
// is the error from reading Helm's credentials, or nil.
func withLoginHint(err, configErr error, hint string) error {
	status, ok := errors.AsType[*StatusError](err)
	if !ok || status.Code != http.StatusUnauthorized && status.Code != http.StatusForbidden {
		return err
	}
	if configErr != nil {
		hint = fmt.Sprintf("%v. Fix that first; then, %s", configErr, hint)
	}
	return &hintedError{err, hint}
}
