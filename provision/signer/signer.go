// Package signer requests certificates from an external signer: a cfssl server or a user's program.
//
// Responses are not verified here. The caller must check them against the request before use.
// Responses are limited in size and time, and errors never contain credentials.
package signer

import (
	"context"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
)

// Request asks for one certificate.
type Request struct {
	Authority string // name of the CA: "kubernetes", "etcd" or "front-proxy"
	// CSR is the PKCS #10 request in PEM: subject, SANs, and the usages as
	// requested extensions (RFC 2986, RFC 5280).
	CSR      []byte
	NotAfter time.Time // requested expiry
}

// Signer signs certificate requests.
type Signer interface {
	// Sign returns the signer's response without verifying it. A valid response consists of PEM
	// certificates and begins with the requested certificate.
	Sign(context.Context, Request) ([]byte, error)
	// String names the signer in messages.
	String() string
}

const (
	// maxAnswer limits a response, in bytes. A certificate chain is a few kilobytes.
	maxAnswer = 1 << 20
	// maxQuoted limits how many bytes of an invalid response an error quotes.
	maxQuoted = 300
	// maxErrors limits how many of a server's errors are reported.
	maxErrors = 3
	// maxHeader limits the header of a server's response, in bytes.
	maxHeader = 16 << 10
)

// New returns the signer that an inventory describes. The error names any missing or invalid file
// or program.
func New(s *inventory.Signer) (Signer, error) {
	switch s.Kind {
	case inventory.SignerCFSSL:
		return newCFSSL(s)
	case inventory.SignerCommand:
		return newCommand(s)
	}
	return nil, fmt.Errorf("signer %q: there is no such kind", s.Kind)
}

// The function quoted returns the beginning of a response on one line.
func quoted(answer []byte) string {
	if len(answer) == 0 {
		return "nothing"
	}
	if len(answer) > maxQuoted {
		return fmt.Sprintf("%q and %d bytes more", answer[:maxQuoted], len(answer)-maxQuoted)
	}
	return fmt.Sprintf("%q", answer)
}
