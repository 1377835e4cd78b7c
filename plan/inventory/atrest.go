package inventory

import (
	"time"
)

// The providers of encryption at rest.
const (
	ProviderSecretbox = "secretbox"
	ProviderAESCBC    = "aescbc"
	ProviderKMS       = "kms"
)

// The resources that API servers can encrypt at rest.
const (
	ResourceSecrets    = "secrets"
	ResourceConfigMaps = "configmaps"
)

// AtRest is the top-level `encryption` block, which configures encryption at rest in etcd.
type AtRest struct {
	Provider  string   // one of the providers above
	Resources []string // resources to encrypt, sorted
	// Key is the name of the key that encrypts new writes, or the name of the KMS plugin. API
	// servers include this name in the prefix of each encrypted value in etcd.
	Key string
	// KeyFile is a local file with the key in base64. If it is "", kinstall uses the key in pki.dir
	// whose name is in the field Key, and generates that key if it is missing.
	KeyFile string
	// KeyPlace is the position of the attribute key_file in the inventory, as FILE:LINE.
	KeyPlace string
	// Endpoint is the KMS plugin's socket: "unix:///var/run/kmsplugin/socket.sock". Timeout limits
	// each request to the plugin.
	Endpoint string
	Timeout  time.Duration
}

// KMSDirectory holds the sockets of KMS plugins. It is mounted into API servers whenever encryption
// is on, so adding or removing a plugin needs no new mount.
const KMSDirectory = "/var/run/kmsplugin"

func atRestBlock() *block {
	return &block{
		name:  "encryption",
		doc:   "Encryption at rest for data in etcd. Without this block, the data is stored unencrypted. When you add the block, change the key or remove the block, apply rewrites the stored objects. See [Encryption at rest](../guides/encryption.md).",
		field: "AtRest",
		example: `encryption {
  provider = "secretbox"
  key      = "2026-11"
}`,
		attrs: []attr{
			{name: "provider", kind: choice(ProviderSecretbox, ProviderAESCBC, ProviderKMS), computed: "`\"kms\"` if endpoint is set, otherwise `\"secretbox\"`",
				doc:     "`secretbox`: XSalsa20 and Poly1305. `aescbc`: AES-CBC, if you must use AES; it does not detect tampering. `kms`: a KMS v2 plugin holds the key; the plugin must run on every control-plane node.",
				example: `"secretbox"`},
			{name: "resources", kind: list("resources", oneOf(ResourceConfigMaps, ResourceSecrets), true), fallback: `["secrets"]`,
				doc:     "Resources to encrypt: `secrets`, `configmaps`.",
				example: `["secrets", "configmaps"]`},
			{name: "key", kind: text("name", encryptionKey), fallback: `"key1"`,
				doc:     "Name of the key. The key is stored in pki.dir as encryption-NAME.key, and kinstall generates it if it is missing. To rotate the key, change the name and apply. With `kms`, this is the name of the plugin.",
				example: `"2026-11"`},
			{name: "key_file", kind: filePath(),
				doc:     "Local file with your own key in base64. The key has 32 bytes (with `aescbc`: 16, 24 or 32). The first apply copies it into pki.dir.",
				example: `"secrets/etcd-2026-11.key"`},
			{name: "endpoint", kind: text("socket", kmsSocket),
				doc:     "With `kms`: the plugin's socket, in " + KMSDirectory + ".",
				example: `"unix:///var/run/kmsplugin/socket.sock"`},
			{name: "timeout", kind: duration(time.Second), fallback: `"3s"`,
				doc:     "With `kms`: the timeout of one request to the plugin.",
				example: `"5s"`},
		},
	}
}

func (d *decoder) completeAtRest(a *AtRest) {
	if a == nil {
		return
	}
	if !d.isSet(&a.Provider) {
		a.Provider = ProviderSecretbox
		if a.Endpoint != "" {
			a.Provider = ProviderKMS
		}
	}
	a.KeyPlace = d.place(&a.KeyFile)
}

// atRest checks that the encryption block sets the attributes that its provider needs, and none
// that belong to another provider.
func (r *rules) atRest() {
	a := r.inv.AtRest
	if a == nil || !r.good(&a.Provider, &a.Resources, &a.KeyFile, &a.Endpoint) {
		return
	}
	kms := a.Provider == ProviderKMS
	switch {
	case len(a.Resources) == 0:
		r.report(invalidEncryption.at(r.subject(&a.Resources, a), "resources is empty, so nothing would be encrypted.").advise("List the resources, like resources = [\"secrets\"], or remove the block."))
	case kms && a.Endpoint == "":
		r.report(missingAttribute.at(r.subject(&a.Provider, a), "The provider \"kms\" needs the endpoint of the KMS plugin.").advise("Add it, like: endpoint = \"unix://" + KMSDirectory + "/socket.sock\""))
	case kms && a.KeyFile != "":
		r.report(invalidEncryption.at(r.subject(&a.KeyFile, a), "key_file can't be used with the provider \"kms\", because the plugin holds the key.").advise("Remove key_file."))
	case !kms && a.Endpoint != "":
		r.report(invalidEncryption.at(r.subject(&a.Endpoint, a), "The endpoint %s is for a KMS plugin, but the provider is %s.", quote(a.Endpoint), quote(a.Provider)).advise("Remove endpoint, or write: provider = \"kms\""))
	}
	if r.rolesKnown() && r.standalone() {
		r.report(invalidEncryption.at(r.subject(nil, a), "Encryption at rest needs API servers, but no host has the role \"control-plane\".").advise("Remove the block."))
	}
}

// encryptionKey validates the name of an encryption key. The name becomes part of a file name and
// of the prefix of values in etcd. It must not contain a colon, because a colon ends that prefix.
var encryptionKey = matching(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`, invalidName,
	"is not a valid key name: expected at most 63 lower-case letters, digits, '-' and '.', beginning and ending with a letter or digit.", "Write it like \"2026-11\".")

// kmsSocket validates the endpoint of a KMS plugin. The socket must be in KMSDirectory, and its
// path may have at most 107 bytes, which is the kernel's limit (unix(7)).
var kmsSocket = matching(`^unix://`+KMSDirectory+`/[A-Za-z0-9][A-Za-z0-9._-]{0,87}$`, invalidPath, "is not a socket in "+KMSDirectory+".",
	"Put the plugin's socket in that directory, and write it like \"unix://"+KMSDirectory+"/socket.sock\".")
