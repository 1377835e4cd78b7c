package fleet

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// Authorities gives provisioning access to the local pki directory.
type Authorities interface {
	plan.Authorities
	// Create creates a CA or key pair. It never overwrites one.
	Create(resource.Authority) error
	// Encrypt encrypts an unencrypted private key.
	Encrypt(name string) error
	// Save writes the planned stage of a rotation to disk.
	Save(name string) error
	// CreateEncryptionKey creates a new key from the given secret, or from a random secret.
	// EncryptEncryptionKey encrypts an unencrypted key file.
	CreateEncryptionKey(name string, given []byte) error
	EncryptEncryptionKey(name string) error
	// EncryptionKey returns the secret of a key for encryption at rest.
	EncryptionKey(name string) ([]byte, error)
	// Issue generates a key and returns it with its certificate chain, in PEM.
	Issue(context.Context, resource.Certificate) (certificate, key []byte, err error)
	// Bytes returns a part of a CA or key pair, as hosts store it.
	Bytes(name string, part resource.Part) ([]byte, error)
	// ClientTLS returns a configuration with a short-lived, in-memory client certificate. It trusts
	// servers of the same CA.
	ClientTLS(ca, commonName string, organization []string, lifetime time.Duration) (*tls.Config, error)
}
