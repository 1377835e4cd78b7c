package pki

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/kinstall/kinstall/plan/resource"
)

// A step in the inventory can have a secret that all its hosts share. The secret is stored next to
// the CAs as step-NAME.key. In memory, the secret is stored in the keyPEM field of a "pair" struct.
const sharedKeySuffix = ".key"

const sharedKeyLength = 32 // in bytes, before hex encoding

func sharedLayout(name string) layout {
	return layout{name: name, key: name + sharedKeySuffix, part: resource.PartShared}
}

// readShared reads all shared secrets. A file that the user provided is used unchanged.
func (s *Store) readShared() error {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return fileError(s.dir, "list", err)
	}
	var found []error
	for _, e := range entries {
		name, key := strings.CutSuffix(e.Name(), sharedKeySuffix)
		if !key || !strings.HasPrefix(name, resource.SharedPrefix) {
			continue
		}
		path := filepath.Join(s.dir, e.Name())
		p := &pair{layout: sharedLayout(name)}
		content, err := readFile(path, true)
		if err == nil {
			p.keyPEM, p.encrypted, err = s.decrypted(path, content)
		}
		if err == nil && len(p.keyPEM) == 0 {
			err = &FileError{Path: path, Err: errors.New("is empty"), hint: recoverHint}
		}
		if err != nil {
			found = append(found, err)
			continue
		}
		s.pairs[name] = p
	}
	return errors.Join(found...)
}

// createShared creates a new random shared secret.
func (s *Store) createShared(name string) error {
	wrap := func(err error) error { return fmt.Errorf("create the secret %q: %w", name, err) }
	random := make([]byte, sharedKeyLength)
	if _, err := rand.Read(random); err != nil {
		return wrap(err)
	}
	// Write no newline, because programs differ in whether they strip it.
	p := &pair{layout: sharedLayout(name), keyPEM: []byte(hex.EncodeToString(random)), encrypted: s.options.Encryption != nil}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.placeSecret(p.keyPEM, filepath.Join(s.dir, p.key)); err != nil {
		return wrap(err)
	}
	s.pairs[name] = p
	return nil
}
