package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// Instance is one specific API server, or a load balancer in front of several.
type Instance struct {
	Server
	// TLS holds the CAs and an optional client certificate. The server's certificate must be valid
	// for ServerName or, if that is empty, for the host in Address.
	TLS *tls.Config
}

// Ready returns nil if the API server's /readyz endpoint succeeds. The optional check callback
// receives the server's certificate chain (leaf first), and must also return nil. Every call opens
// a new connection, to see the certificate that a new client would get.
func (i Instance) Ready(ctx context.Context, check func(context.Context, []*x509.Certificate) error) error {
	if err := i.ready(ctx, check); err != nil {
		return &fact.NotReadyError{Server: i.Name, Err: err}
	}
	return nil
}

// get makes one request on a new connection. The caller closes the body.
func (i Instance) get(ctx context.Context, path string) (*http.Response, error) {
	tlsConfig := cloneTLS(i.TLS)
	if tlsConfig.ServerName == "" {
		host, _, err := net.SplitHostPort(i.Address)
		if err != nil {
			return nil, err
		}
		tlsConfig.ServerName = host
	}
	client := &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return i.Dial(ctx, network, i.Address)
		},
		TLSClientConfig:   tlsConfig,
		DisableKeepAlives: true,
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+i.Address+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		// Drop the URL prefix that http.Client adds.
		if cause := errors.Unwrap(err); cause != nil {
			return nil, cause
		}
		return nil, err
	}
	return response, nil
}

// The method ready implements Ready. Its error does not include the server's name.
func (i Instance) ready(ctx context.Context, check func(context.Context, []*x509.Certificate) error) error {
	response, err := i.get(ctx, "/readyz")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if check != nil {
		if err := check(ctx, response.TLS.PeerCertificates); err != nil {
			return err
		}
	}
	if response.StatusCode == http.StatusOK {
		return nil
	}
	if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
		return fmt.Errorf("/readyz returned %s: %w", response.Status, errNotAuthorized)
	}
	if missing := failedChecks(response.Body); missing != "" {
		return fmt.Errorf("waiting for %s", missing)
	}
	return fmt.Errorf("/readyz returned %s", response.Status)
}

// failedChecks lists the checks of /readyz that did not pass, as in
// "[-]poststarthook/rbac/bootstrap-roles failed: reason withheld".
func failedChecks(body io.Reader) string {
	text, _ := io.ReadAll(io.LimitReader(body, 64<<10)) // a partial list is good enough
	var names []string
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "[-]"); ok {
			name, _, _ := strings.Cut(rest, " ")
			names = append(names, name)
		}
	}
	return few(names, ", ")
}

// Healthz probes a component's health endpoint from the component's own host. It does not verify
// the certificate: these components use self-signed certificates, and the request contains no
// secret.
func Healthz(ctx context.Context, dial DialFunc, url string) error {
	client := &http.Client{Transport: &http.Transport{
		DialContext: dial,
		//nolint:gosec // see above
		TLSClientConfig:   &tls.Config{InsecureSkipVerify: true},
		DisableKeepAlives: true,
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return nil
	}
	if failed := failedChecks(response.Body); failed != "" {
		return fmt.Errorf("%s returned %s: %s", url, response.Status, failed)
	}
	return fmt.Errorf("%s returned %s", url, response.Status)
}
