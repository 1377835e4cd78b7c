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

// What the hosts of a step share lies beside the authorities, each in a file of its own:
// step-NAME.key. To the store it is an authority that is nothing but a key.
const sharedKeySuffix = ".key"

const sharedKeyLength = 32 // in bytes, of which each becomes two digits

func sharedLayout(name string) layout {
	return layout{name: name, key: name + sharedKeySuffix, part: resource.PartShared}
}

// readShared reads all of them. What somebody has put there counts as it stands.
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

// createShared writes a random one that does not exist yet.
func (s *Store) createShared(name string) error {
	wrap := func(err error) error { return fmt.Errorf("create the secret %q: %w", name, err) }
	random := make([]byte, sharedKeyLength)
	if _, err := rand.Read(random); err != nil {
		return wrap(err)
	}
	// Digits alone, without a newline: programs differ in what they take of such a file.
	p := &pair{layout: sharedLayout(name), keyPEM: []byte(hex.EncodeToString(random)), encrypted: s.options.Encryption != nil}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.placeSecret(p.keyPEM, filepath.Join(s.dir, p.key)); err != nil {
		return wrap(err)
	}
	s.pairs[name] = p
	return nil
}
