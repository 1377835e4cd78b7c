package resource

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
)

// The providers of an EncryptionConfiguration that kinstall writes.
const (
	providerIdentity  = "identity"
	providerSecretbox = "secretbox"
	providerAESCBC    = "aescbc"
	providerKMS       = "kms"
)

// StorageKey names a key that API servers use for encryption at rest. It does not hold the secret,
// which never appears in a plan.
type StorageKey struct {
	Provider string `json:"provider"` // "identity" for no encryption
	Name     string `json:"name,omitempty"`
	// Fingerprint distinguishes secrets with the same name. It is "" if the secret is not generated
	// yet, or if the provider has no secret.
	Fingerprint string `json:"fingerprint,omitempty"`
	// Endpoint and Timeout configure a KMS plugin.
	Endpoint string        `json:"endpoint,omitempty"`
	Timeout  time.Duration `json:"timeout,omitempty"`
}

// InTheClear returns the identity key, which stores objects unencrypted.
func InTheClear() StorageKey { return StorageKey{Provider: providerIdentity} }

// Is reports whether both keys have the same provider and name. It ignores the fingerprint and the
// KMS settings.
func (k StorageKey) Is(other StorageKey) bool {
	return k.Provider == other.Provider && k.Name == other.Name
}

// Secret reports whether kinstall stores a secret for the key.
func (k StorageKey) Secret() bool {
	return k.Provider == providerSecretbox || k.Provider == providerAESCBC
}

// String describes the key, for example "secretbox key 2026-11".
func (k StorageKey) String() string {
	switch k.Provider {
	case providerIdentity:
		return "unencrypted"
	case providerKMS:
		return "KMS plugin " + k.Name
	}
	return k.Provider + " key " + k.Name
}

// Prefix returns the prefix of the etcd values that this key encrypted, or "" for the identity key
// (https://kubernetes.io/docs/tasks/administer-cluster/encrypt-data/).
func (k StorageKey) Prefix() string {
	switch k.Provider {
	case providerIdentity:
		return ""
	case providerKMS:
		return fact.EncryptedPrefix + "kms:v2:" + k.Name + ":"
	}
	return fact.EncryptedPrefix + k.Provider + ":v1:" + k.Name + ":"
}

// Keyring maps each API resource to its keys. API servers encrypt with the first key and can
// decrypt with any of them. A resource without keys is stored unencrypted.
type Keyring map[string][]StorageKey

// Of returns the keys of an API resource, such as "secrets". If the keyring has none, it returns
// only the identity key, which means no encryption.
func (r Keyring) Of(resource string) []StorageKey {
	if keys := r[resource]; len(keys) > 0 {
		return keys
	}
	return []StorageKey{InTheClear()}
}

// Equal reports whether both keyrings have the same keys, in the same order, for every resource.
func (r Keyring) Equal(other Keyring) bool {
	for _, name := range slices.Concat(r.Resources(), other.Resources()) {
		if !slices.Equal(r.Of(name), other.Of(name)) {
			return false
		}
	}
	return true
}

// Fits is like Equal, except that a key with an empty fingerprint matches a key with any
// fingerprint. The fingerprint is empty while the secret is not generated yet.
func (r Keyring) Fits(other Keyring) bool {
	fit := func(a, b StorageKey) bool {
		if a.Fingerprint == "" || b.Fingerprint == "" {
			a.Fingerprint, b.Fingerprint = "", ""
		}
		return a == b
	}
	for _, name := range slices.Concat(r.Resources(), other.Resources()) {
		if !slices.EqualFunc(r.Of(name), other.Of(name), fit) {
			return false
		}
	}
	return true
}

// Resources returns the names of the keyring's resources, sorted.
func (r Keyring) Resources() []string { return slices.Sorted(maps.Keys(r)) }

// Keys returns the distinct keys of all resources, sorted.
func (r Keyring) Keys() []StorageKey {
	var all []StorageKey
	for _, name := range r.Resources() {
		for _, k := range r[name] {
			if !slices.ContainsFunc(all, k.Is) {
				all = append(all, k)
			}
		}
	}
	slices.SortFunc(all, func(a, b StorageKey) int { return strings.Compare(a.String(), b.String()) })
	return all
}

// Words describes an API resource's keys for display. The key that encrypts comes first, followed
// by the keys that only decrypt.
func (r Keyring) Words(resource string) string {
	var words []string
	for i, k := range r.Of(resource) {
		word := k.String()
		if i == 1 {
			word = "also decrypts: " + word
		}
		words = append(words, word)
	}
	return strings.Join(words, ", ")
}

// keysComment starts a comment line in the EncryptionConfiguration file that lists the keys by
// name. kinstall reads only this line from hosts, so it never fetches the secrets.
const keysComment = "# keys: "

// ErrNoSecret means that a key's secret is not available.
var ErrNoSecret = errors.New("is not known")

// Render returns the EncryptionConfiguration for the keyring. It calls the function secrets with
// the name of each key that needs a secret.
func (r Keyring) Render(secrets func(name string) ([]byte, error)) ([]byte, error) {
	config := apiserverv1.EncryptionConfiguration{TypeMeta: metav1.TypeMeta{Kind: "EncryptionConfiguration", APIVersion: apiserverv1.SchemeGroupVersion.String()}}
	told := Keyring{}
	for _, name := range r.Resources() {
		entry := apiserverv1.ResourceConfiguration{Resources: []string{name}}
		for _, key := range r[name] {
			provider, known, err := key.provider(secrets)
			if err != nil {
				return nil, err
			}
			entry.Providers = append(entry.Providers, provider)
			told[name] = append(told[name], known)
		}
		// A KMS plugin may appear in only one provider list. API resources with the same providers
		// therefore share one list.
		if i := slices.IndexFunc(config.Resources, func(other apiserverv1.ResourceConfiguration) bool {
			return slices.Equal(told[other.Resources[0]], told[name])
		}); i >= 0 {
			config.Resources[i].Resources = append(config.Resources[i].Resources, name)
			continue
		}
		config.Resources = append(config.Resources, entry)
	}
	line, err := json.Marshal(told)
	if err != nil {
		return nil, err
	}
	text, err := yaml.Marshal(config)
	if err != nil {
		return nil, err
	}
	return slices.Concat([]byte("# Written by kinstall; changes made here will be overwritten.\n"+keysComment), line, []byte("\n"), text), nil
}

// provider returns the key's entry for the providers list of an EncryptionConfiguration. It also
// returns a copy of the key with the fingerprint filled in.
func (k StorageKey) provider(secrets func(name string) ([]byte, error)) (apiserverv1.ProviderConfiguration, StorageKey, error) {
	switch k.Provider {
	case providerIdentity:
		return apiserverv1.ProviderConfiguration{Identity: &apiserverv1.IdentityConfiguration{}}, k, nil
	case providerKMS:
		return apiserverv1.ProviderConfiguration{KMS: &apiserverv1.KMSConfiguration{
			APIVersion: "v2", Name: k.Name, Endpoint: k.Endpoint, Timeout: &metav1.Duration{Duration: k.Timeout},
		}}, k, nil
	}
	secret, err := secrets(k.Name)
	if err != nil {
		return apiserverv1.ProviderConfiguration{}, k, err
	}
	found := Fingerprint(secret)
	if k.Fingerprint != "" && k.Fingerprint != found {
		return apiserverv1.ProviderConfiguration{}, k, fmt.Errorf("%s has changed since the plan was made", k)
	}
	k.Fingerprint = found
	key := []apiserverv1.Key{{Name: k.Name, Secret: base64.StdEncoding.EncodeToString(secret)}}
	if k.Provider == providerAESCBC {
		return apiserverv1.ProviderConfiguration{AESCBC: &apiserverv1.AESConfiguration{Keys: key}}, k, nil
	}
	return apiserverv1.ProviderConfiguration{Secretbox: &apiserverv1.SecretboxConfiguration{Keys: key}}, k, nil
}

// ParseKeyring parses the comment line that lists a file's keys.
func ParseKeyring(line string) (Keyring, error) {
	text, ok := strings.CutPrefix(strings.TrimRight(line, "\n"), keysComment)
	if !ok {
		return nil, errors.New("the file does not list its keys, so kinstall did not write it")
	}
	var r Keyring
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&r); err != nil {
		return nil, errors.New("the file's list of keys can't be parsed: kinstall did not write it, or a newer version did")
	}
	return r, nil
}

// Fingerprint returns a short hash that identifies a secret. Secrets are random, so the hash does
// not reveal them.
func Fingerprint(secret []byte) string {
	sum := sha256.Sum256(append([]byte("kinstall encryption key\x00"), secret...))
	return hex.EncodeToString(sum[:8])
}

// ParseStorageSecret decodes a key file, which holds base64 such as the output of `head -c 32
// /dev/urandom | base64`. Errors never include the file's content.
func ParseStorageSecret(text []byte) ([]byte, error) {
	packed := bytes.TrimSpace(text)
	secret := make([]byte, base64.StdEncoding.DecodedLen(len(packed)))
	n, err := base64.StdEncoding.Strict().Decode(secret, packed)
	if err != nil {
		return nil, errors.New("is not valid base64; expected a key such as the output of `head -c 32 /dev/urandom | base64`")
	}
	return secret[:n], nil
}

// CheckStorageSecret returns an error unless the provider accepts a key of this length.
func CheckStorageSecret(provider string, length int) error {
	lengths, text := []int{32}, "32 bytes"
	if provider == providerAESCBC {
		lengths, text = []int{16, 24, 32}, "16, 24 or 32 bytes"
	}
	if slices.Contains(lengths, length) {
		return nil
	}
	return fmt.Errorf("holds a key of %d bytes; %s requires %s, in base64", length, provider, text)
}

// EncryptionKey is the secret of a StorageKey. It is stored on the local machine, next to the CAs.
type EncryptionKey struct {
	Name  string
	Given []byte // supplied by the user; nil to generate a random secret
	// Exists is true if the key's file exists. Encrypt is true if that file should be encrypted,
	// and Encrypted is true if it already is.
	Exists, Encrypt, Encrypted bool
}

// EncryptionKeyFile describes the existing file of an EncryptionKey.
type EncryptionKeyFile struct {
	Fingerprint string // see Fingerprint
	Length      int    // in bytes
	Encrypted   bool   // the file is encrypted
}

func (k EncryptionKey) ID() ID { return NewID(KindEncryptionKey, k.Name) }

func (k EncryptionKey) Queries() []fact.Query { return nil }

func (k EncryptionKey) Diff(fact.Set) (Change, error) {
	const encrypted = "encrypted with age"
	change := Change{Action: NoOp}
	switch {
	case k.Exists && k.Encrypt && !k.Encrypted:
		change = Change{Action: Update, Sensitive: true, Fields: []Field{{Name: "key", Before: "unencrypted", After: encrypted}}}
		change.because(Intent, "it is stored unencrypted")
	case !k.Exists:
		change = Change{Action: Create, Sensitive: true, Fields: []Field{{Name: "key", After: "new, random"}}}
		if k.Given != nil {
			change.Fields[0].After = "as given"
		}
		if k.Encrypt {
			change.Fields = append(change.Fields, Field{Name: "file", After: encrypted})
		}
	}
	return change, nil
}

// EncryptionConfig is an API server's EncryptionConfiguration file. The API server reloads the file
// when it changes, so a change takes effect only after that reload.
type EncryptionConfig struct {
	Path    string
	Keyring Keyring
	// Before is the keyring that the file must contain before this change. It is set during a key
	// rotation, which rewrites the file in several stages. If Before is nil, the file is
	// overwritten only if it is unchanged since the plan was made.
	Before Keyring
	// Read is true if a running API server uses the file. After writing the file, the apply must
	// then verify that the server has reloaded it.
	Read bool
}

func (c EncryptionConfig) ID() ID { return NewID(KindEncryptionConfig, c.Path) }

// Own returns the file's ownership.
func (c EncryptionConfig) Own() Ownership { return Ownership{}.withDefaults(0o600) }

func (c EncryptionConfig) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindFile, Name: c.Path}, {Kind: fact.KindKeyring, Name: c.Path}}
}

// FoundKeyring returns the keyring in a host's EncryptionConfiguration file. The second result is
// false if the file is missing. The third result is true if an earlier apply verified that the API
// server loaded the file's current content.
func FoundKeyring(facts fact.Set, path string) (ring Keyring, exists, seen bool, err error) {
	file, err := facts.File(path)
	if err != nil || !file.Exists {
		return nil, false, false, err
	}
	line, err := facts.Keyring(path)
	if err != nil {
		return nil, true, false, err
	}
	if ring, err = ParseKeyring(line.Value); err != nil {
		return nil, true, false, fmt.Errorf("%s: %w; move it aside", path, err)
	}
	record, _ := recorded(facts, NewID(KindEncryptionConfig, path))
	return ring, true, record.Files[path] == file.SHA256 && !record.Unproven, nil
}

func (c EncryptionConfig) Diff(facts fact.Set) (Change, error) {
	found, exists, seen, err := FoundKeyring(facts, c.Path)
	if err != nil {
		return Change{}, err
	}
	file, err := facts.File(c.Path)
	if err != nil {
		return Change{}, err
	}
	record, known := recorded(facts, c.ID())
	change := Change{Action: NoOp, Sensitive: true, Evidence: file.SHA256, Record: record}
	switch {
	case !exists:
		change.Action = Create
		if known {
			change.because(Drift, "deleted on the host")
		}
	case !found.Equal(c.Keyring):
		change.Action = Update
		change.because(Intent, "changed in the inventory")
	case !seen:
		change.Action = Update
		change.because(Unknown, "no apply has verified that the API server loaded the current file")
	}
	if change.Action != NoOp {
		change.Fields = c.Keyring.Changes(found)
	}
	if exists {
		own := c.Own()
		if fields := own.fields(file); len(fields) > 0 {
			change.Action = Update
			change.Fields = append(change.Fields, fields...)
			change.because(Drift, "changed on the host")
		}
	}
	return change, nil
}

// Changes lists, for display in a plan, each API resource whose keys differ between r and the
// previous keyring. The previous keyring is nil if the file did not exist.
func (r Keyring) Changes(before Keyring) []Field {
	var fields []Field
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(before.Resources(), r.Resources())))) {
		field := Field{Name: name, Before: before.Words(name), After: r.Words(name)}
		if before == nil {
			field.Before = ""
		}
		if field.Before != field.After {
			fields = append(fields, field)
		}
	}
	return fields
}

// EncryptionStage is a temporary version of the EncryptionConfiguration file, which is written
// during one stage of a key rotation.
type EncryptionStage struct {
	EncryptionConfig
	Stage  string // "read", "write"
	Reason Reason
}

func (s EncryptionStage) ID() ID { return NewID(KindEncryptionStage, s.Path+"/"+s.Stage) }

func (s EncryptionStage) Queries() []fact.Query { return s.EncryptionConfig.Queries() }

// Diff always reports a change: the plan adds a stage only when it is needed.
func (s EncryptionStage) Diff(fact.Set) (Change, error) {
	change := Change{Action: Update, Sensitive: true, Reasons: []Reason{s.Reason}, Fields: s.Keyring.Changes(s.Before)}
	if s.Before == nil {
		change.Action = Create
	}
	return change, nil
}

// Rewrite is a step that updates all objects of an API resource through the API server. The server
// then stores them again, encrypted with its current key.
type Rewrite struct {
	Resource string // "secrets"
	Key      StorageKey
	Found    string // how the objects are stored now, for display
}

func (r Rewrite) ID() ID { return NewID(KindRewrite, r.Resource) }

func (r Rewrite) Queries() []fact.Query { return nil }

// Diff always reports a change: the plan adds a rewrite only when it is needed.
func (r Rewrite) Diff(fact.Set) (Change, error) {
	return Change{Action: Update, Fields: []Field{{Name: "in etcd", Before: r.Found, After: "all " + stored(r.Key)}}}, nil
}

func stored(k StorageKey) string {
	if k == InTheClear() {
		return k.String()
	}
	return "under " + k.String()
}
