package fleet

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// Authorities is what provisioning needs of the operator's pki directory.
type Authorities interface {
	plan.Authorities
	// Create makes an authority that does not exist; it never overwrites one.
	Create(resource.Authority) error
	// Encrypt encrypts an authority's private key that lies in the clear.
	Encrypt(name string) error
	// Save writes what the plan's stage of its replacement makes of an authority.
	Save(name string) error
	// CreateEncryptionKey makes a key that does not exist, of the given secret or a
	// random one; EncryptEncryptionKey encrypts one that lies in the clear.
	CreateEncryptionKey(name string, given []byte) error
	EncryptEncryptionKey(name string) error
	// EncryptionKey returns the secret of a key that API servers encrypt with.
	EncryptionKey(name string) ([]byte, error)
	// Issue mints a new key and a certificate for it, both in PEM, the
	// certificate with its chain.
	Issue(context.Context, resource.Certificate) (certificate, key []byte, err error)
	// Bytes returns the material a host holds of an authority.
	Bytes(name string, part resource.Part) ([]byte, error)
	// ClientTLS returns a configuration with a short-lived client certificate
	// in memory, trusting servers of the same authority.
	ClientTLS(authority, commonName string, organization []string, lifetime time.Duration) (*tls.Config, error)
}
