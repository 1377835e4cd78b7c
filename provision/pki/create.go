package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/localfile"
)

// clockSkew is how far certificates are backdated, so that hosts with slow clocks accept them at
// once.
const clockSkew = 5 * time.Minute

// Create creates a CA, key pair or shared secret. It also creates the pki directory if necessary.
//
// If a.CommonName is set, Create makes a self-signed CA with path length 0. Otherwise it makes an
// RSA key pair for signing tokens, with 2048 bits unless more are requested. The key is always RSA,
// because services outside the cluster also verify tokens, and RS256 is the only algorithm that all
// of them must support (OpenID Connect Core 1.0, section 15.1).
//
// If the CA or one of its files exists, nothing is changed and the error wraps fs.ErrExist.
func (s *Store) Create(a resource.Authority) error {
	if a.Shared {
		return s.createShared(a.Name)
	}
	l, err := layoutOf(a.Name)
	if err != nil {
		return fmt.Errorf("create CA or key pair: %w", err)
	}
	if isCA := l.part == resource.PartCertificate; isCA != (a.CommonName != "") {
		return fmt.Errorf("create CA or key pair %q: a CA must have a common name, and a key pair must not", a.Name)
	}
	// Generate before locking, because RSA key generation is slow.
	p, err := s.generate(l, a)
	if err != nil {
		return fmt.Errorf("create CA or key pair %q: %w", a.Name, err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pairs[a.Name] != nil {
		return fmt.Errorf("create CA or key pair %q in %s: %w", a.Name, s.dir, fs.ErrExist)
	}
	if err := s.write(p); err != nil {
		return fmt.Errorf("create CA or key pair %q: %w", a.Name, err)
	}
	p.encrypted = s.options.Encryption != nil
	s.pairs[a.Name] = p
	return nil
}

// nameOf returns the subject of a CA.
func nameOf(a resource.Authority) pkix.Name {
	one := func(s string) []string {
		if s == "" {
			return nil
		}
		return []string{s}
	}
	return pkix.Name{
		CommonName: a.CommonName, Organization: one(a.Subject.Organization), OrganizationalUnit: one(a.Subject.OrganizationalUnit),
		Country: one(a.Subject.Country), Province: one(a.Subject.Province), Locality: one(a.Subject.Locality),
	}
}

// newKey generates a private key.
func newKey(algorithm resource.KeyAlgorithm) (key crypto.Signer, err error) {
	switch algorithm.Or() {
	case resource.KeyECDSAP256:
		key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	case resource.KeyECDSAP384:
		key, err = ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	case resource.KeyRSA2048:
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	case resource.KeyRSA3072:
		key, err = rsa.GenerateKey(rand.Reader, 3072)
	case resource.KeyRSA4096:
		key, err = rsa.GenerateKey(rand.Reader, 4096)
	default:
		return nil, fmt.Errorf("unsupported key algorithm %q", algorithm)
	}
	if err != nil {
		return nil, fmt.Errorf("generate key: %w", err)
	}
	return key, nil
}

func (s *Store) generate(l layout, a resource.Authority) (*pair, error) {
	p := &pair{layout: l}
	if a.CommonName == "" {
		algorithm := resource.KeyRSA2048
		if a.Key.IsRSA() {
			algorithm = a.Key
		}
		key, err := newKey(algorithm)
		if err != nil {
			return nil, err
		}
		public, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			return nil, fmt.Errorf("encode public key: %w", err)
		}
		p.signer, p.publicPEM = key, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})
	} else {
		if a.Validity <= 0 {
			return nil, fmt.Errorf("validity is %s", a.Validity)
		}
		key, err := newKey(a.Key)
		if err != nil {
			return nil, err
		}
		now := s.now().UTC()
		template := &x509.Certificate{
			Subject:               nameOf(a),
			NotBefore:             now.Add(-clockSkew),
			NotAfter:              now.Add(a.Validity),
			KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
			BasicConstraintsValid: true,
			IsCA:                  true,
			MaxPathLenZero:        true, // no intermediate CAs
			// CreateCertificate generates a random serial number and derives SubjectKeyId from the
			// key.
		}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		if err != nil {
			return nil, fmt.Errorf("sign certificate: %w", err)
		}
		if p.cert, err = x509.ParseCertificate(der); err != nil {
			return nil, fmt.Errorf("read back certificate: %w", err)
		}
		p.signer, p.publicPEM, p.bundlePEM = key, encodeCertificate(der), encodeCertificate(der)
	}
	var err error
	p.keyPEM, err = encodeKey(p.signer)
	return p, err
}

// write stores the private key and the certificate or public key of p in the pki directory. The
// private key is written first, so a certificate never exists without its key.
func (s *Store) write(p *pair) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return fileError(s.dir, "make pki directory", err)
	}
	info, err := os.Stat(s.dir)
	if err != nil {
		return fileError(s.dir, "open pki directory", err)
	}
	if info.Mode().Perm()&0o077 != 0 && s.options.Encryption == nil {
		return permissionError(s.dir, info.Mode(), 0o700)
	}
	unlock, err := lock(s.dir, true)
	if err != nil {
		return err
	}
	defer unlock()
	if err := s.finishWrite(); err != nil {
		return err
	}
	keyPath, publicPath := filepath.Join(s.dir, p.key), filepath.Join(s.dir, p.public)
	for _, path := range []string{keyPath, publicPath} {
		switch _, err := os.Lstat(path); {
		case err == nil:
			return &FileError{Path: path, Err: fmt.Errorf("already exists: %w", fs.ErrExist),
				hint: "it was created after the pki directory was read; run the command again"}
		case !errors.Is(err, fs.ErrNotExist):
			return fileError(path, "check", err)
		}
	}
	text, err := s.sealed(p.keyPEM)
	if err != nil {
		return err
	}
	keyTemp, err := s.stage(text, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(keyTemp)
	publicTemp, err := s.stage(p.publicPEM, 0o644)
	if err != nil {
		return err
	}
	defer os.Remove(publicTemp)
	// Use a hard link instead of a rename, because a rename would overwrite an existing file.
	if err := os.Link(keyTemp, keyPath); err != nil {
		return linkError(keyPath, err)
	}
	if err := os.Link(publicTemp, publicPath); err != nil {
		// Remove the new key too. It has signed nothing yet.
		os.Remove(keyPath)
		return linkError(publicPath, err)
	}
	if err := syncDir(s.dir); err != nil {
		return err
	}
	return syncDir(filepath.Dir(s.dir)) // sync the parent too, in case the pki directory is new
}

// tempPrefix marks temporary files, which are not part of the store.
const tempPrefix = ".new-"

// stage writes a temporary file in the directory.
func (s *Store) stage(data []byte, mode fs.FileMode) (path string, err error) {
	if path, err = localfile.Stage(s.dir, tempPrefix, data, mode); err != nil {
		return "", fileError(s.dir, "write", err)
	}
	return path, nil
}

// finishWrite cleans up after a crash in Store.write. If the private key already has its final
// name, finishWrite gives the certificate or public key its final name too. It then deletes the
// temporary files. The caller must hold the directory's lock, shared or exclusive, so that no other
// process is writing.
func (s *Store) finishWrite() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return fileError(s.dir, "list", err)
	}
	var staged []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), tempPrefix) && e.Type().IsRegular() {
			staged = append(staged, filepath.Join(s.dir, e.Name()))
		}
	}
	if len(staged) == 2 { // Store.write leaves two files: the private key and its public part
		for _, l := range layouts {
			for i, half := range staged {
				if !sameFile(filepath.Join(s.dir, l.key), half) {
					continue
				}
				public := filepath.Join(s.dir, l.public)
				if err := os.Link(staged[1-i], public); err != nil && !errors.Is(err, fs.ErrExist) {
					return linkError(public, err)
				}
			}
		}
		if err := syncDir(s.dir); err != nil {
			return err
		}
	}
	for _, path := range staged {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fileError(path, "remove leftovers of an interrupted run", err)
		}
	}
	return nil
}

func sameFile(a, b string) bool {
	first, err := os.Lstat(a)
	if err != nil {
		return false
	}
	second, err := os.Lstat(b)
	return err == nil && os.SameFile(first, second)
}

func linkError(path string, err error) error {
	var link *os.LinkError
	if errors.As(err, &link) {
		err = link.Err
	}
	e := &FileError{Path: path, Err: fmt.Errorf("put in place: %w", err)}
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOTSUP) {
		e.hint = "the file system does not support hard links; move the pki directory to another file system"
	}
	return e
}

// lock takes an advisory lock on dir, shared or exclusive, and waits if necessary. The kernel
// releases the lock if the process dies.
func lock(dir string, exclusive bool) (unlock func(), err error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, fileError(dir, "open pki directory", err)
	}
	how := unix.LOCK_SH
	if exclusive {
		how = unix.LOCK_EX
	}
	for {
		err = unix.Flock(int(d.Fd()), how)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err != nil {
		d.Close()
		return nil, fileError(dir, "lock pki directory", err)
	}
	return func() { d.Close() }, nil
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return fileError(dir, "fsync", err)
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fileError(dir, "fsync", err)
	}
	return nil
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func encodeKey(key crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, errors.New("encode private key: unsupported kind of key")
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}
