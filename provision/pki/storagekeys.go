package pki

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/kinstall/kinstall/plan/resource"
)

// The keys that API servers encrypt with lie beside the authorities, in base64 or
// encrypted with age: encryption-NAME.key. A backup of etcd is worth nothing without
// those that it was encrypted with: none is ever removed.
const (
	storageKeyPrefix = "encryption-"
	storageKeySuffix = ".key"
	storageKeyLength = 32 // in bytes; what both providers take
)

// storageKey is one of them.
type storageKey struct {
	text      []byte // as it stands in its file, or would in the clear
	secret    []byte
	encrypted bool
}

func (s *Store) storageKeyPath(name string) string {
	return filepath.Join(s.dir, storageKeyPrefix+name+storageKeySuffix)
}

// readStorageKeys reads all of them.
func (s *Store) readStorageKeys() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return fileError(s.dir, "list", err)
	}
	var found []error
	for _, e := range entries {
		rest, ours := strings.CutPrefix(e.Name(), storageKeyPrefix)
		name, key := strings.CutSuffix(rest, storageKeySuffix)
		if !ours || !key || name == "" {
			continue
		}
		read, err := s.readStorageKey(s.storageKeyPath(name))
		if err != nil {
			found = append(found, err)
			continue
		}
		s.storage[name] = read
	}
	return errors.Join(found...)
}

func (s *Store) readStorageKey(path string) (*storageKey, error) {
	content, err := readFile(path, true)
	if err != nil {
		return nil, err
	}
	key := &storageKey{}
	if key.text, key.encrypted, err = s.decrypted(path, content); err != nil {
		return nil, err
	}
	if key.secret, err = resource.ParseStorageSecret(key.text); err != nil {
		return nil, &FileError{Path: path, Err: fmt.Errorf("line 1 %w", err), hint: recoverHint}
	}
	return key, nil
}

// EncryptionKeys returns what is known of the keys that API servers encrypt with.
func (s *Store) EncryptionKeys() map[string]resource.EncryptionKeyFile {
	s.mu.RLock()
	defer s.mu.RUnlock()
	known := map[string]resource.EncryptionKeyFile{}
	for name, key := range s.storage {
		known[name] = resource.EncryptionKeyFile{Fingerprint: resource.Fingerprint(key.secret), Length: len(key.secret), Encrypted: key.encrypted}
	}
	return known
}

// EncryptionKey returns the secret of a key: it goes to masters over SSH and nowhere
// else.
func (s *Store) EncryptionKey(name string) ([]byte, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	key := s.storage[name]
	if key == nil {
		return nil, &FileError{Path: s.storageKeyPath(name), Err: fmt.Errorf("open: %w", fs.ErrNotExist), hint: recoverHint}
	}
	return bytes.Clone(key.secret), nil
}

// CreateEncryptionKey writes a key that does not exist yet: the one given, or a random
// one.
func (s *Store) CreateEncryptionKey(name string, given []byte) error {
	wrap := func(err error) error { return fmt.Errorf("create encryption key %q: %w", name, err) }
	secret := bytes.Clone(given)
	if secret == nil {
		secret = make([]byte, storageKeyLength)
		_, _ = rand.Read(secret) // which never fails
	}
	key := &storageKey{secret: secret, text: []byte(base64.StdEncoding.EncodeToString(secret) + "\n"), encrypted: s.options.Encryption != nil}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.storage[name] != nil {
		return wrap(fs.ErrExist)
	}
	if err := s.placeSecret(key.text, s.storageKeyPath(name)); err != nil {
		return wrap(err)
	}
	s.storage[name] = key
	return nil
}

// placeSecret writes a new file, encrypted if keys are. The caller holds s.mu.
func (s *Store) placeSecret(content []byte, path string) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return fileError(s.dir, "make pki directory", err)
	}
	unlock, err := lock(s.dir, true)
	if err != nil {
		return err
	}
	defer unlock()
	text, err := s.sealed(content)
	if err != nil {
		return err
	}
	return s.place(text, 0o600, path)
}

// EncryptEncryptionKey encrypts a key that lies in the clear, as Encrypt does those of
// authorities.
func (s *Store) EncryptEncryptionKey(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := s.storage[name]
	if key == nil {
		return fmt.Errorf("encrypt the encryption key %q: there is none in %s: %w", name, s.dir, fs.ErrNotExist)
	}
	return s.encryptOnce(s.storageKeyPath(name), key.text, &key.encrypted)
}
