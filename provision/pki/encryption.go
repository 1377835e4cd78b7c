package pki

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"
	"filippo.io/age/armor"
)

// Encryption configures the encryption of private keys with age (https://age-encryption.org/v1).
// Encrypted keys are armored and keep their file names. Set either Recipients and IdentityFile, or
// Passphrase.
type Encryption struct {
	// Recipients are the age public keys for which the private keys are encrypted. IdentityFile is
	// the path of the age identity that decrypts them on the local machine.
	Recipients   []string
	IdentityFile string
	Place        string // position in the inventory, as FILE:LINE
	// Passphrase returns the passphrase of the age identity that is stored in the pki directory. It
	// is called once. If isNew is true, no identity exists yet, and the passphrase will protect a
	// new identity. The function may then return "", in which case this run can't encrypt keys.
	Passphrase func(isNew bool) (string, error)

	workFactor int // scrypt work factor for a new identity; 0 selects the default
}

// identityFile is the name of the file that holds an age identity, encrypted with the passphrase.
// Private keys are encrypted for this identity instead of with the passphrase itself. The slow key
// derivation from the passphrase therefore runs once, not once per key.
const identityFile = "identity.age"

// workFactor is age's default scrypt work factor, with which key derivation takes about a second.
// Tests use a lower value.
const workFactor = 18

// cipher encrypts and decrypts keys.
type cipher struct {
	recipients []age.Recipient // empty if this run can't encrypt
	identities []age.Identity
	// The field identity is the content of an identity file that is not on disk yet, or nil. The
	// file must be written before any key is encrypted for it, or a crash could leave that key
	// unreadable.
	identity []byte
}

// newCipher loads the recipients and identities. It writes nothing.
func (s *Store) newCipher(e *Encryption) (*cipher, error) {
	if e.Passphrase != nil {
		return s.cipherOfPassphrase(e)
	}
	c := &cipher{}
	var err error
	if c.recipients, err = age.ParseRecipients(strings.NewReader(strings.Join(e.Recipients, "\n"))); err != nil {
		return nil, fmt.Errorf("%s: recipients: %w", e.Place, err)
	}
	text, err := readFile(e.IdentityFile, true)
	if err != nil {
		return nil, err
	}
	if c.identities, err = age.ParseIdentities(bytes.NewReader(text)); err != nil {
		// Don't wrap age's error, because it may quote the secret file.
		return nil, &FileError{Path: e.IdentityFile, Err: errors.New("contains no age identities"), hint: "create one with `age-keygen`; the identity file must not be encrypted"}
	}
	// Check that this machine can decrypt what it encrypts.
	sample, err := c.encrypt([]byte("sample"))
	if err == nil {
		_, err = c.decrypt(sample)
	}
	if err != nil {
		return nil, &FileError{Path: e.IdentityFile, Err: errors.New("none of its identities can decrypt files that are encrypted for pki.encryption.recipients"),
			hint: "add the identity's own recipient (`age-keygen -y FILE` prints it) to recipients"}
	}
	return c, nil
}

func (s *Store) cipherOfPassphrase(e *Encryption) (*cipher, error) {
	path := filepath.Join(s.dir, identityFile)
	text, err := readFile(path, true)
	isNew := errors.Is(err, fs.ErrNotExist)
	if err != nil && !isNew {
		return nil, err
	}
	passphrase, err := e.Passphrase(isNew)
	switch {
	case err != nil:
		return nil, err
	case passphrase == "" && isNew:
		return &cipher{}, nil
	case isNew:
		return newIdentity(passphrase, cmp.Or(e.workFactor, workFactor))
	}
	wrong := &FileError{Path: path, Err: errors.New("can't be read with this passphrase"), hint: "check the keyboard layout; nothing was changed. If the passphrase is lost, move the pki directory away and run `kinstall recover`"}
	lock, err := age.NewScryptIdentity(passphrase)
	if err != nil {
		return nil, wrong
	}
	plain, err := (&cipher{identities: []age.Identity{lock}}).decrypt(text)
	if err != nil {
		return nil, wrong
	}
	identities, err := age.ParseIdentities(bytes.NewReader(plain))
	if err != nil {
		return nil, &FileError{Path: path, Err: errors.New("contains no age identity"), hint: "restore the file from a backup, or move the pki directory away and run `kinstall recover`"}
	}
	c := &cipher{identities: identities}
	for _, i := range identities {
		if x, ok := i.(*age.X25519Identity); ok {
			c.recipients = append(c.recipients, x.Recipient())
		}
	}
	return c, nil
}

func newIdentity(passphrase string, factor int) (*cipher, error) {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, fmt.Errorf("generate age identity: %w", err)
	}
	lock, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return nil, fmt.Errorf("passphrase: %w", err)
	}
	lock.SetWorkFactor(factor)
	c := &cipher{recipients: []age.Recipient{identity.Recipient()}, identities: []age.Identity{identity}}
	c.identity, err = (&cipher{recipients: []age.Recipient{lock}}).encrypt([]byte(identity.String() + "\n"))
	return c, err
}

// isEncrypted reports whether content is encrypted with age.
func isEncrypted(content []byte) bool {
	return bytes.HasPrefix(content, []byte(armor.Header)) || bytes.HasPrefix(content, []byte("age-encryption.org/"))
}

func (c *cipher) encrypt(plain []byte) ([]byte, error) {
	var out bytes.Buffer
	armored := armor.NewWriter(&out)
	w, err := age.Encrypt(armored, c.recipients...)
	if err == nil {
		_, err = w.Write(plain)
	}
	if err == nil {
		err = w.Close()
	}
	if err == nil {
		err = armored.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("encrypt: %w", err)
	}
	return out.Bytes(), nil
}

func (c *cipher) decrypt(content []byte) ([]byte, error) {
	var in io.Reader = bytes.NewReader(content)
	if bytes.HasPrefix(content, []byte(armor.Header)) {
		in = armor.NewReader(in)
	}
	plain, err := age.Decrypt(in, c.identities...)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(plain, maxFile))
}

var errNoIdentity = errors.New("is encrypted with age, but no identity or passphrase is configured")

// The method decrypted returns a key's plaintext, and whether its file is encrypted.
func (s *Store) decrypted(path string, content []byte) (plain []byte, encrypted bool, err error) {
	if !isEncrypted(content) {
		return content, false, nil
	}
	if s.cipher == nil || len(s.cipher.identities) == 0 {
		return nil, true, &FileError{Path: path, Err: errNoIdentity,
			hint: "add an encryption block to pki in the inventory, or decrypt the file with age --decrypt"}
	}
	plain, err = s.cipher.decrypt(content)
	var other *age.NoIdentityMatchError
	switch {
	case errors.As(err, &other):
		return nil, true, &FileError{Path: path, Err: errors.New("is not encrypted for the identity in pki.encryption"), hint: "use the identity that it was encrypted for"}
	case err != nil:
		return nil, true, &FileError{Path: path, Err: errors.New("can't be decrypted: the file is corrupt"), hint: recoverHint}
	}
	return plain, true, nil
}

// The method sealed returns the bytes to write to a private key's file: the encrypted key if
// encryption is configured, and otherwise the plaintext. If the age identity is not on disk yet,
// sealed writes the identity file first.
func (s *Store) sealed(plain []byte) ([]byte, error) {
	if s.options.Encryption == nil {
		return plain, nil
	}
	if s.cipher == nil || len(s.cipher.recipients) == 0 {
		return nil, errors.New("there is no passphrase to encrypt the key with")
	}
	if s.cipher.identity != nil {
		if err := s.writeNew(s.cipher.identity, 0o600, filepath.Join(s.dir, identityFile)); err != nil {
			return nil, err
		}
		s.cipher.identity = nil
	}
	return s.cipher.encrypt(plain)
}

// writeNew writes a new file. It fails if the file exists.
func (s *Store) writeNew(data []byte, mode fs.FileMode, path string) error {
	temp, err := s.stage(data, mode)
	if err != nil {
		return err
	}
	defer os.Remove(temp)
	if err := os.Link(temp, path); err != nil {
		return linkError(path, err)
	}
	return syncDir(s.dir)
}

// Encrypted reports whether the private key of a CA or key pair is encrypted on disk.
func (s *Store) Encrypted(name string) bool {
	p, err := s.pair(name)
	return err == nil && p.encrypted
}

// Encrypt encrypts the unencrypted private key of a CA or key pair.
func (s *Store) Encrypt(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.pairs[name]
	if p == nil || p.keyPEM == nil {
		return fmt.Errorf("encrypt the private key %q: it does not exist in %s: %w", name, s.dir, fs.ErrNotExist)
	}
	return s.encryptOnce(filepath.Join(s.dir, p.key), p.keyPEM, &p.encrypted)
}

// encryptOnce encrypts a file unless it is encrypted already.
func (s *Store) encryptOnce(path string, plain []byte, encrypted *bool) error {
	if *encrypted {
		return nil
	}
	if s.options.Encryption == nil {
		return fmt.Errorf("encrypt %s: the inventory does not configure encryption", path)
	}
	if err := s.encryptFile(path, plain); err != nil {
		return fmt.Errorf("encrypt a key: %w", err)
	}
	*encrypted = true
	return nil
}

// encryptFile atomically replaces an unencrypted file with its encrypted form. Other users can't
// read either version at any time. It fails if the file's content is no longer equal to plain.
func (s *Store) encryptFile(path string, plain []byte) error {
	unlock, err := lock(s.dir, true)
	if err != nil {
		return err
	}
	defer unlock()
	if err := s.finishWrite(); err != nil {
		return err
	}
	if target, err := os.Readlink(path); err == nil {
		return &FileError{Path: path, Err: fmt.Errorf("is a link to %s, where the key would stay unencrypted", target),
			hint: "replace the link with the key file"}
	}
	found, err := readFile(path, true)
	if err != nil {
		return err
	}
	if !bytes.Equal(found, plain) {
		return &FileError{Path: path, Err: errors.New("was changed since the plan was made"), hint: "plan again"}
	}
	text, err := s.sealed(plain)
	if err != nil {
		return err
	}
	// Verify the ciphertext before it replaces the only readable copy.
	if again, err := s.cipher.decrypt(text); err != nil || !bytes.Equal(again, plain) {
		return errors.New("the encrypted key can't be decrypted again")
	}
	temp, err := s.stage(text, 0o600)
	if err != nil {
		return err
	}
	if err := os.Rename(temp, path); err != nil {
		os.Remove(temp)
		return fileError(path, "put in place", err)
	}
	return syncDir(s.dir)
}
