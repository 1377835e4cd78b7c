package pki

import (
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"io/fs"
	"path/filepath"
)

// vrrpAlphabet has 64 password characters, none of which is special to keepalived.
const vrrpAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

const vrrpFile = "vrrp.key"

// readVRRP returns the keepalived password that is saved in vrrpFile, or nil if that file does not
// exist. If encryption is configured, the file may have any mode even when it is unencrypted.
// Earlier versions of kinstall did not encrypt this file, and a checkout from version control does
// not preserve its mode.
func (s *Store) readVRRP() ([]byte, error) {
	path := filepath.Join(s.dir, vrrpFile)
	content, err := readFile(path, s.options.Encryption == nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		content, _, err = s.decrypted(path, content)
	}
	return content, err
}

// vrrpPassword returns keepalived's auth_pass line. VRRP limits the password to eight characters
// (RFC 2338, 5.3.6). The password is derived from a private key with a one-way function, so there
// is no additional secret to back up.
//
// The password must not change when that key is rotated, because load balancers with different
// passwords would all claim the VIP. A rotation therefore saves the password in vrrpFile.
func vrrpPassword(key []byte) []byte {
	derived, err := hkdf.Key(sha256.New, key, nil, "kinstall vrrp password", 8)
	if err != nil {
		panic("pki: " + err.Error()) // eight bytes can always be derived
	}
	line := []byte("auth_pass ")
	for _, b := range derived {
		line = append(line, vrrpAlphabet[int(b)%len(vrrpAlphabet)])
	}
	return append(line, '\n')
}
