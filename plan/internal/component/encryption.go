package component

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// EncryptionKeyName returns the path of a key file in pki.dir, for use in messages.
func EncryptionKeyName(inv *inventory.Inventory, name string) string {
	return filepath.Join(inv.PKI.Dir, "encryption-"+name+".key")
}

// atRest adds an API server's configuration file for encryption at rest. A change to the file does
// not restart the pod, because the API server reloads it. During a key rotation, package keyring
// decides which keys the file contains.
func (c *Compiler) atRest(h inventory.Host, p *policies) {
	if c.Inventory.AtRest == nil {
		return
	}
	c.directory(h.Name, layout.EncryptionDirectory, 0o700)
	c.Add(h.Name, resource.EncryptionConfig{Path: layout.EncryptionFile, Keyring: c.keyring()}, c.parents(h.Name, layout.EncryptionFile))
	p.flags[layout.EncryptionFlag] = layout.EncryptionFile
	p.flags[layout.EncryptionFlag+"-automatic-reload"] = "true"
	p.mounts = append(p.mounts,
		mount{Name: "encryption", Path: layout.EncryptionDirectory, Type: "Directory"},
		// The KMS socket directory is mounted even if no KMS plugin is configured. Otherwise
		// removing a plugin from the inventory would remove the mount, while the API server still
		// needs the plugin to decrypt existing data.
		mount{Name: "kms", Path: inventory.KMSDirectory, Type: "DirectoryOrCreate"})
	p.after = append(p.after, model.IDOf(h.Name, resource.Directory{Path: layout.EncryptionDirectory})...)
}

// keyring returns the keys that API servers must have after the apply.
func (c *Compiler) keyring() resource.Keyring {
	ring := resource.Keyring{}
	a := c.Inventory.AtRest
	if a == nil {
		return ring
	}
	key := resource.StorageKey{Provider: a.Provider, Name: a.Key}
	if a.Provider == inventory.ProviderKMS {
		key.Endpoint, key.Timeout = a.Endpoint, a.Timeout
	} else if file, ok := c.store.EncryptionKeys()[a.Key]; ok {
		key.Fingerprint = file.Fingerprint
	} else if given := c.givenKey(); given != nil {
		key.Fingerprint = resource.Fingerprint(given)
	}
	for _, name := range a.Resources {
		ring[name] = []resource.StorageKey{key}
	}
	return ring
}

// givenKey returns the secret in the user's key_file, or nil if there is no such file or it is
// invalid.
func (c *Compiler) givenKey() []byte {
	a := c.Inventory.AtRest
	if a == nil || a.KeyFile == "" {
		return nil
	}
	secret, err := resource.ParseStorageSecret(c.files[a.KeyFile])
	if err != nil {
		return nil // reported by checkAtRest
	}
	return secret
}

// checkAtRest reports encryption keys that API servers would reject.
func (c *Compiler) checkAtRest() {
	a := c.Inventory.AtRest
	if a == nil || a.Provider == inventory.ProviderKMS {
		return
	}
	const summary = "Encryption key not usable"
	file, exists := c.store.EncryptionKeys()[a.Key]
	if exists {
		if err := resource.CheckStorageSecret(a.Provider, file.Length); err != nil {
			c.fail(summary, "%s: %s.", EncryptionKeyName(c.Inventory, a.Key), err)
		}
	}
	text, read := c.files[a.KeyFile]
	if a.KeyFile == "" || !read {
		return
	}
	secret, err := resource.ParseStorageSecret(text)
	if err == nil {
		err = resource.CheckStorageSecret(a.Provider, len(secret))
	}
	switch {
	case err != nil:
		c.fail(summary, "%s:1, the key_file at %s: %s.", a.KeyFile, a.KeyPlace, err)
	case exists && resource.Fingerprint(secret) != file.Fingerprint:
		c.fail(summary, "%s, the key_file at %s, differs from %s, which is already in use under that name. Set a new name for the new key in encryption.key.", a.KeyFile, a.KeyPlace, EncryptionKeyName(c.Inventory, a.Key))
	}
}

// encryptionKeys adds the steps for the encryption key files on the local machine. These are all
// existing keys, and the key that the inventory names for writing. That key is created if it is
// missing.
func (c *Compiler) encryptionKeys() {
	keys := c.store.EncryptionKeys()
	names := slices.Collect(maps.Keys(keys))
	if a := c.Inventory.AtRest; a != nil && a.Provider != inventory.ProviderKMS {
		names = append(names, a.Key)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		file, exists := keys[name]
		key := resource.EncryptionKey{Name: name, Exists: exists, Encrypt: c.Inventory.PKI.Encryption != nil, Encrypted: file.Encrypted}
		if !exists {
			key.Given = c.givenKey()
		}
		c.Add(model.Operator, key)
	}
}
