package access

import (
	"time"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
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

// AtRestBlock returns the schema of AtRest.
func AtRestBlock() *schema.Block {
	return &schema.Block{
		Name:  "encryption",
		Doc:   "Encryption at rest for data in etcd. Without this block, the data is stored unencrypted. When you add the block, change the key or remove the block, apply rewrites the stored objects. See [Encryption at rest](../guides/encryption.md).",
		Field: "AtRest",
		Example: `encryption {
  provider = "secretbox"
  key      = "2026-11"
}`,
		Attrs: []schema.Attr{
			{Name: "provider", Kind: schema.Choice(ProviderSecretbox, ProviderAESCBC, ProviderKMS), Computed: "`\"kms\"` if endpoint is set, otherwise `\"secretbox\"`",
				Doc:     "`secretbox`: XSalsa20 and Poly1305. `aescbc`: AES-CBC, if you must use AES; it does not detect tampering. `kms`: a KMS v2 plugin holds the key; the plugin must run on every control-plane node.",
				Example: `"secretbox"`},
			{Name: "resources", Kind: schema.List("resources", schema.OneOf(ResourceConfigMaps, ResourceSecrets), true), Fallback: `["secrets"]`,
				Doc:     "Resources to encrypt: `secrets`, `configmaps`.",
				Example: `["secrets", "configmaps"]`},
			{Name: "key", Kind: schema.Text("name", encryptionKey), Fallback: `"key1"`,
				Doc:     "Name of the key. The key is stored in pki.dir as encryption-NAME.key, and kinstall generates it if it is missing. To rotate the key, change the name and apply. With `kms`, this is the name of the plugin.",
				Example: `"2026-11"`},
			{Name: "key_file", Kind: schema.FilePath(),
				Doc:     "Local file with your own key in base64. The key has 32 bytes (with `aescbc`: 16, 24 or 32). The first apply copies it into pki.dir.",
				Example: `"secrets/etcd-2026-11.key"`},
			{Name: "endpoint", Kind: schema.Text("socket", kmsSocket),
				Doc:     "With `kms`: the plugin's socket, in " + KMSDirectory + ".",
				Example: `"unix:///var/run/kmsplugin/socket.sock"`},
			{Name: "timeout", Kind: schema.Duration(time.Second), Fallback: `"3s"`,
				Doc:     "With `kms`: the timeout of one request to the plugin.",
				Example: `"5s"`},
		},
	}
}

// CompleteAtRest chooses the default provider. The block may be nil.
func CompleteAtRest(d *schema.Decoder, a *AtRest) {
	if a == nil {
		return
	}
	if !d.IsSet(&a.Provider) {
		a.Provider = ProviderSecretbox
		if a.Endpoint != "" {
			a.Provider = ProviderKMS
		}
	}
	a.KeyPlace = d.Place(&a.KeyFile)
}

// AtRest checks that the encryption block sets the attributes that its provider needs, and none
// that belong to another provider.
func (r *Rules) AtRest(a *AtRest) {
	if a == nil || !r.Good(&a.Provider, &a.Resources, &a.KeyFile, &a.Endpoint) {
		return
	}
	kms := a.Provider == ProviderKMS
	switch {
	case len(a.Resources) == 0:
		r.Report(problem.InvalidEncryption.At(r.Subject(&a.Resources, a), "resources is empty, so nothing would be encrypted.").Advise("List the resources, like resources = [\"secrets\"], or remove the block."))
	case kms && a.Endpoint == "":
		r.Report(problem.MissingAttribute.At(r.Subject(&a.Provider, a), "The provider \"kms\" needs the endpoint of the KMS plugin.").Advise("Add it, like: endpoint = \"unix://" + KMSDirectory + "/socket.sock\""))
	case kms && a.KeyFile != "":
		r.Report(problem.InvalidEncryption.At(r.Subject(&a.KeyFile, a), "key_file can't be used with the provider \"kms\", because the plugin holds the key.").Advise("Remove key_file."))
	case !kms && a.Endpoint != "":
		r.Report(problem.InvalidEncryption.At(r.Subject(&a.Endpoint, a), "The endpoint %s is for a KMS plugin, but the provider is %s.", problem.Quote(a.Endpoint), problem.Quote(a.Provider)).Advise("Remove endpoint, or write: provider = \"kms\""))
	}
	if r.Standalone {
		r.Report(problem.InvalidEncryption.At(r.Subject(nil, a), "Encryption at rest needs API servers, but no host has the role \"control-plane\".").Advise("Remove the block."))
	}
}

// encryptionKey validates the name of an encryption key. The name becomes part of a file name and
// of the prefix of values in etcd. It must not contain a colon, because a colon ends that prefix.
var encryptionKey = schema.Matching(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`, problem.InvalidName,
	"is not a valid key name: expected at most 63 lower-case letters, digits, '-' and '.', beginning and ending with a letter or digit.", "Write it like \"2026-11\".")

// kmsSocket validates the endpoint of a KMS plugin. The socket must be in KMSDirectory, and its
// path may have at most 107 bytes, which is the kernel's limit (unix(7)).
var kmsSocket = schema.Matching(`^unix://`+KMSDirectory+`/[A-Za-z0-9][A-Za-z0-9._-]{0,87}$`, problem.InvalidPath, "is not a socket in "+KMSDirectory+".",
	"Put the plugin's socket in that directory, and write it like \"unix://"+KMSDirectory+"/socket.sock\".")
