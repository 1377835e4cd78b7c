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

// readVRRP returns the stored password, or nil if the password is still derived from a key. The
// file may have any mode. Earlier versions stored it unencrypted next to encrypted keys, and such a
// directory may be in version control.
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
// (RFC 2338, 5.3.6). The password is a one-way derivation from a private key, which avoids another
// secret to back up. When that key is rotated, the password is saved in vrrpFile, because load
// balancers with different passwords would all claim the VIP.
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
