package pki

import (
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"io/fs"
	"path/filepath"
)

// vrrpAlphabet is what a password is made of: 64 characters, none of which means
// anything to keepalived.
const vrrpAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

const vrrpFile = "vrrp.key"

// readVRRP returns the stored password, or nil if it is still derived from a key. Earlier
// versions stored it unencrypted next to encrypted keys, so such a directory may be in
// version control with any mode.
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

// vrrpPassword is the line of keepalived's configuration with a password of eight
// characters, which is all that VRRP has room for (RFC 2338, 5.3.6). It is derived
// from a private key, which can't be found out from it, so that there is no further
// secret to be kept and restored. When that key is replaced, the password stays, in
// vrrpFile: load balancers with different ones would all take the address that they share.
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
