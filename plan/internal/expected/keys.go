package expected

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Keys stands in for the pki directory of an installed cluster. Its only key is a constant.
type Keys struct {
	now        time.Time
	ca         *x509.Certificate
	key        ed25519.PrivateKey
	text       []byte
	encrypted  bool
	all        keyset.Set
	encryption map[string]resource.EncryptionKeyFile
}

// NewKeys returns the keys that an apply of the inventory would have created.
func NewKeys(inv *inventory.Inventory, files map[string][]byte, now time.Time) *Keys {
	k := &Keys{now: now, encrypted: inv.PKI.Encryption != nil, key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), all: keyset.Set{}, ca: &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "CA"}, SubjectKeyId: []byte{1}, NotBefore: now, NotAfter: now.AddDate(100, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}}
	k.text = k.sign(k.ca, k.key.Public())
	signer := keyset.Fingerprint(k.key.Public())
	for _, name := range layout.AuthorityNames() {
		k.all[name] = keyset.Key{Digest: name, Signer: signer, Trusted: []string{signer}}
	}
	for _, s := range inv.Steps {
		if s.Secret != "" {
			k.all[resource.SharedPrefix+s.Name] = keyset.Key{Digest: s.Name}
		}
	}
	if a := inv.AtRest; a != nil && a.Provider != inventory.ProviderKMS {
		secret, _ := resource.ParseStorageSecret(files[a.KeyFile]) // empty without a key_file
		k.encryption = map[string]resource.EncryptionKeyFile{a.Key: {Length: 32, Encrypted: k.encrypted, Fingerprint: resource.Fingerprint(secret)}}
		k.all[keyset.EncryptionPrefix+a.Key] = keyset.Key{Digest: resource.Fingerprint(secret)}
	}
	return k
}

// NoKeys stands in for a pki directory that does not exist yet.
func NoKeys(now time.Time) *Keys { return &Keys{now: now, all: keyset.Set{}} }

// Keys returns the fingerprints.
func (k *Keys) Keys() keyset.Set { return k.all }

// Exists implements component.Authorities.
func (k *Keys) Exists(name string) bool { return k.all[name].Digest != "" }

// Certificate implements component.Authorities.
func (k *Keys) Certificate(string) []byte { return k.text }

// Chain implements component.Authorities.
func (*Keys) Chain(string) []byte { return nil }

// Encrypted implements component.Authorities.
func (k *Keys) Encrypted(string) bool { return k.encrypted }

// Stage implements component.Authorities.
func (*Keys) Stage(string) resource.Stage { return "" }

// EncryptionKeys implements component.Authorities.
func (k *Keys) EncryptionKeys() map[string]resource.EncryptionKeyFile { return k.encryption }

// SHA256 implements component.Authorities.
func (k *Keys) SHA256(name string, _ resource.Part) string {
	if !k.Exists(name) {
		return ""
	}
	return resource.SHA256(k.text)
}

// sign needs no randomness, because the CA's key is Ed25519. It returns nil for an invalid template.
func (k *Keys) sign(template *x509.Certificate, public any) []byte {
	der, err := x509.CreateCertificate(nil, template, k.ca, public, k.key)
	if err != nil {
		return nil
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func (k *Keys) issue(c resource.Certificate) []byte {
	return k.sign(Template(c, k.now), publicKey(c.Key))
}

func publicKey(algorithm resource.KeyAlgorithm) any {
	if bits, err := strconv.Atoi(strings.TrimPrefix(string(algorithm.Or()), "rsa-")); err == nil {
		return &rsa.PublicKey{N: new(big.Int).SetBit(big.NewInt(1), bits-1, 1), E: 65537}
	}
	curve := elliptic.P256()
	if algorithm == resource.KeyECDSAP384 {
		curve = elliptic.P384()
	}
	key, _ := ecdsa.ParseRawPrivateKey(curve, bytes.Repeat([]byte{1}, curve.Params().BitSize/8)) // a valid scalar
	return key.Public()
}

// Template returns a certificate that meets a specification.
func Template(c resource.Certificate, now time.Time) *x509.Certificate {
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: c.CommonName, Organization: c.Organization},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(c.Validity), KeyUsage: x509.KeyUsageDigitalSignature, DNSNames: c.DNSNames,
	}
	if c.Server {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if c.Client {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	for _, address := range c.Addresses {
		template.IPAddresses = append(template.IPAddresses, net.ParseIP(address))
	}
	return template
}
