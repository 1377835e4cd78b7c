// Command ask sends ten small requests per second to each server, until its standard input is
// closed. Every request uses a new connection.
//
//	ask CA-FILE SERVER-NAME TARGET…
//
// CA-FILE is a PEM file, and SERVER-NAME is the name in the servers' certificates. A TARGET is the
// ADDRESS:PORT of a TLS server, an http:// URL, or dns:NAME to query the machine's DNS servers.
//
// Standard output has one line for each server: the number of requests, the number of failures, and
// the longest outage in seconds. Standard error has one line for each failed request: its start
// time in Unix nanoseconds, and the error.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/kinstall/kinstall/e2e/pulse"
)

// requestTimeout limits the duration of one request.
const requestTimeout = 5 * time.Second

func main() {
	err := errors.New("usage: ask CA-FILE SERVER-NAME TARGET…")
	if len(os.Args) > 3 {
		err = run(os.Args[1], os.Args[2], os.Args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "ask:", err)
		os.Exit(1)
	}
}

func run(caFile, name string, addresses []string) error {
	bundle, err := os.ReadFile(caFile)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(bundle) {
		return fmt.Errorf("%s: no certificate in it", caFile)
	}
	servers := make([]func() pulse.Seen, len(addresses))
	for i, address := range addresses {
		servers[i] = pulse.Start(newServer(roots, name, address).probe)
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		return err
	}
	for i, stop := range servers {
		seen := stop()
		fmt.Printf("%s %d %d %.2f\n", addresses[i], seen.Asked, len(seen.Lost), seen.Away().Seconds())
	}
	return nil
}

type server struct {
	address, url string
	client       *http.Client
}

func newServer(roots *x509.CertPool, name, address string) *server {
	url := "https://" + address + "/version"
	if strings.HasPrefix(address, "http://") {
		url = address
	}
	return &server{
		address: address,
		url:     url,
		client: &http.Client{Timeout: requestTimeout, Transport: &http.Transport{
			DisableKeepAlives: true,
			DialContext:       (&net.Dialer{Timeout: requestTimeout}).DialContext,
			TLSClientConfig:   &tls.Config{RootCAs: roots, ServerName: name, MinVersion: tls.VersionTLS12},
		}},
	}
}

// probe sends one request. It reports a failure at once, because some tests never close the input.
func (s *server) probe() error {
	begun := time.Now()
	err := s.once()
	if err != nil {
		fmt.Fprintf(os.Stderr, "%d %v\n", begun.UnixNano(), err)
	}
	return err
}

func (s *server) once() error {
	if name, isName := strings.CutPrefix(s.address, "dns:"); isName {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		defer cancel()
		_, err := net.DefaultResolver.LookupHost(ctx, name)
		return err
	}
	request, err := http.NewRequestWithContext(context.Background(), http.MethodGet, s.url, nil)
	if err != nil {
		return err
	}
	response, err := s.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return err
	}
	// A hardened API server rejects anonymous requests with 401, which also shows that it is
	// available.
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusUnauthorized {
		return errors.New(response.Status)
	}
	return nil
}
