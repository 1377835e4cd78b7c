package resource

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"fmt"
	"strings"
)

// KeyAlgorithm is a key type and size, as written in an inventory. "" means KeyDefault.
type KeyAlgorithm string

// The supported algorithms.
const (
	KeyECDSAP256 KeyAlgorithm = "ecdsa-p256"
	KeyECDSAP384 KeyAlgorithm = "ecdsa-p384"
	KeyRSA2048   KeyAlgorithm = "rsa-2048"
	KeyRSA3072   KeyAlgorithm = "rsa-3072"
	KeyRSA4096   KeyAlgorithm = "rsa-4096"

	// KeyDefault is used if no algorithm is specified.
	KeyDefault = KeyECDSAP256
)

// KeyAlgorithms returns all supported algorithms.
func KeyAlgorithms() []KeyAlgorithm {
	return []KeyAlgorithm{KeyECDSAP256, KeyECDSAP384, KeyRSA2048, KeyRSA3072, KeyRSA4096}
}

// Or returns the algorithm, or KeyDefault if the algorithm is "".
func (a KeyAlgorithm) Or() KeyAlgorithm {
	if a == "" {
		return KeyDefault
	}
	return a
}

// IsRSA reports whether a is an RSA algorithm.
func (a KeyAlgorithm) IsRSA() bool { return strings.HasPrefix(string(a), "rsa-") }

// AlgorithmOf returns the algorithm of a public key, even if it is not in KeyAlgorithms.
func AlgorithmOf(public any) KeyAlgorithm {
	switch key := public.(type) {
	case *ecdsa.PublicKey:
		return KeyAlgorithm("ecdsa-" + strings.ToLower(strings.ReplaceAll(key.Curve.Params().Name, "-", "")))
	case *rsa.PublicKey:
		return KeyAlgorithm(fmt.Sprintf("rsa-%d", key.N.BitLen()))
	case ed25519.PublicKey:
		return "ed25519"
	}
	return "unknown"
}

// Subject holds the optional fields of a CA's subject, other than the common name.
type Subject struct {
	Organization, OrganizationalUnit, Country, Province, Locality string
}

// String formats the fields as a suffix for a common name, in the order of OpenSSL and RFC 4514.
// Each field starts with a comma. An empty subject yields "".
func (s Subject) String() string {
	var b strings.Builder
	for _, part := range []struct{ name, value string }{
		{"OU", s.OrganizationalUnit}, {"O", s.Organization}, {"L", s.Locality}, {"ST", s.Province}, {"C", s.Country},
	} {
		if part.value != "" {
			fmt.Fprintf(&b, ", %s=%s", part.name, part.value)
		}
	}
	return b.String()
}
