package fleet

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// Authorities gives access to the CAs and keys in the local pki directory.
type Authorities interface {
	plan.Authorities
	// Create creates a CA or key pair. It never overwrites one.
	Create(resource.Authority) error
	// Encrypt encrypts an unencrypted private key.
	Encrypt(name string) error
	// Save writes the prepared rotation stage of a CA or key pair to disk.
	Save(name string) error
	// CreateEncryptionKey creates a key for encryption at rest. It uses the given secret, or
	// generates a random secret if none is given. EncryptEncryptionKey encrypts the local file of
	// such a key, if the file is still unencrypted.
	CreateEncryptionKey(name string, given []byte) error
	EncryptEncryptionKey(name string) error
	// EncryptionKey returns the secret of a key for encryption at rest.
	EncryptionKey(name string) ([]byte, error)
	// Issue generates a key and returns it with its certificate chain, in PEM.
	Issue(context.Context, resource.Certificate) (certificate, key []byte, err error)
	// Bytes returns one file of a CA or key pair, such as its certificate, in the form that hosts
	// store.
	Bytes(name string, part resource.Part) ([]byte, error)
	// ClientTLS returns a TLS configuration with a short-lived client certificate that exists only
	// in memory. The named CA signs the certificate, and is also used to verify servers.
	ClientTLS(ca, commonName string, organization []string, lifetime time.Duration) (*tls.Config, error)
}
