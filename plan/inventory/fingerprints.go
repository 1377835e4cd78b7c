package inventory

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
)

// Present is a fingerprint that only says that something is set. It is used for blocks, and for
// values that must not be recorded even as a digest.
const Present = "(set)"

// DigestPrefix begins the fingerprint of a value that is recorded only as a digest.
const DigestPrefix = "sha256:"

// Fingerprints returns a flat map from the path of each inventory setting to a fingerprint of its
// value, for example from `host "db".labels.zone` to `"north"`. Two inventories have equal
// fingerprints if they differ only in comments, formatting, local paths or SSH settings.
//
// A fingerprint is the value itself, its digest, or the constant Present. A value that may be a
// secret gets Present, because a short secret can be guessed from its digest.
//
// The second argument maps the paths of non-secret local files to their content. A setting that
// names one of these files gets the digest of the content. Any other local file gets Present.
func Fingerprints(inv *Inventory, public map[string][]byte) map[string]string {
	return fingerprinter{all: map[string]string{}, public: public, secret: func([]byte) string { return Present }}.inventory(inv)
}

// FingerprintsWithSecrets is like Fingerprints, but a value that may be a secret gets its
// SecretFingerprint. So does a setting that names a file in the map private.
func FingerprintsWithSecrets(inv *Inventory, public, private map[string][]byte) map[string]string {
	return fingerprinter{all: map[string]string{}, public: public, private: private, secret: SecretFingerprint}.inventory(inv)
}

// SecretFingerprint returns the fingerprint of content that may be secret. It has only 16 bits:
// enough to notice nearly every change, but too few to confirm a guessed password.
func SecretFingerprint(content []byte) string {
	return DigestFingerprint(content)[:secretFingerprintLength]
}

const secretFingerprintLength = len(DigestPrefix) + 4

// IsSecretFingerprint reports whether a fingerprint is a result of SecretFingerprint.
func IsSecretFingerprint(fingerprint string) bool {
	return len(fingerprint) == secretFingerprintLength && strings.HasPrefix(fingerprint, DigestPrefix)
}

func (f fingerprinter) inventory(inv *Inventory) map[string]string {
	for _, b := range topLevel().Blocks {
		if !b.Apart {
			f.blocks("", b, inv)
		}
	}
	host := hostBlock()
	host.Blocks = nil
	overrides := map[any]map[string]string{} // cache: most hosts point to the same Kubelet and Runtime structs
	override := func(name string, describe func() *schema.Block, target any) {
		if overrides[target] == nil {
			overrides[target] = f.differences(describe(), target)
		}
		for path, value := range overrides[target] {
			f.all[name+"."+path] = value
		}
	}
	for _, h := range inv.Hosts {
		name := HostBlock(h.Name)
		f.all[name] = Present
		f.body(name, host, declare(h))
		if h.Kubelet != nil && h.Runtime != nil {
			override(name, kubeletBlock, h.Kubelet)
			override(name, runtimeBlock, h.Runtime)
		}
	}
	return f.all
}

// DigestFingerprint returns the fingerprint of content that holds no secret.
func DigestFingerprint(content []byte) string {
	sum := sha256.Sum256(content)
	return fmt.Sprintf("%s%x", DigestPrefix, sum[:6])
}

// workstationSettings lists the settings that configure how kinstall runs, not the cluster. They
// may differ between workstations, so they get no fingerprint.
var workstationSettings = []string{
	"ssh", "rollout", "pki.dir", "pki.encryption", "pki.signer", "encryption.key_file", "preparation.max_clock_skew", "cluster.timeout_factor",
	"artifacts.source", "artifacts.ca_file", "artifacts.hosts_download", "artifacts.mirror_hosts",
}

// opaqueAttributes lists the attributes for scripts, chart values and user names. They often hold
// secrets, so they always count as secret.
var opaqueAttributes = []string{"run", "unless", "values", "username"}

// localPathKinds lists the names of the attribute types whose values are paths on the workstation.
var localPathKinds = []string{"path", "list of paths", "path or URL", "list of paths and URLs", "map of files", "map of images"}

// longestFingerprint is the size in bytes above which a value is replaced by its digest.
const longestFingerprint = 80

type fingerprinter struct {
	all             map[string]string
	public, private map[string][]byte
	secret          func([]byte) string // returns the fingerprint of a value that may be secret
}

// blocks adds the fingerprints of all blocks of type b. The prefix is the path of the
// enclosing block followed by a dot, or "" at the top level.
func (f fingerprinter) blocks(prefix string, b *schema.Block, outer any) {
	if slices.Contains(workstationSettings, prefix+b.Name) {
		return
	}
	for _, target := range b.Written(outer) {
		path, value := prefix+b.Name, Present
		switch {
		case b.Label != nil && b.Many:
			path += " " + strconv.Quote(*b.LabelOf(target))
		case b.Label != nil:
			value = strconv.Quote(*b.LabelOf(target))
		}
		f.all[path] = value
		f.body(path, b, target)
	}
}

func (f fingerprinter) body(path string, b *schema.Block, target any) {
	for _, a := range b.Attrs {
		name := path + "." + a.Name
		if a.Alias || a.Meta || a.Refusal != nil || !b.Has(a, target) || slices.Contains(workstationSettings, name) {
			continue
		}
		switch v := valueOf(a.At(target)); {
		case v == cty.NilVal || isEmpty(v) || v.RawEquals(cty.False) && a.Fallback == "" && a.Computed == "":
		case slices.Contains(opaqueAttributes, a.Name) || name == "backup.after":
			f.all[name] = f.secret([]byte(jsonText(v)))
		case slices.Contains(localPathKinds, a.Kind.Name):
			flatten(name, v, f.localFile)
		case a.Name == "args" || a.Name == "settings" || a.Name == "env":
			flatten(name, v, f.freeForm)
		default:
			flatten(name, v, f.value)
		}
	}
	for _, nested := range b.Blocks {
		f.blocks(path+".", nested, target)
	}
}

// differences returns the fingerprints of the settings in a host's block that differ from the
// top-level block.
func (f fingerprinter) differences(b *schema.Block, target any) map[string]string {
	own := f
	own.all = map[string]string{}
	own.body(b.Name, b, target)
	for path, value := range own.all {
		if f.all[path] == value {
			delete(own.all, path)
		}
	}
	return own.all
}

// flatten is like leaves, but skips null and empty maps.
func flatten(path string, v cty.Value, leaf func(string, cty.Value)) {
	leaves(path, v, func(path string, v cty.Value) {
		if !v.IsNull() && !v.Type().IsObjectType() {
			leaf(path, v)
		}
	})
}

// leaves walks nested maps, and calls a function with the dotted path of each value that has no
// keys. A list counts as one value.
func leaves(path string, v cty.Value, leaf func(string, cty.Value)) {
	if v.IsNull() || !v.Type().IsObjectType() || isEmpty(v) {
		leaf(path, v)
		return
	}
	for key, inner := range v.AsValueMap() {
		if !hclsyntax.ValidIdentifier(key) {
			key = strconv.Quote(key)
		}
		leaves(path+"."+key, inner, leaf)
	}
}

func (f fingerprinter) value(path string, v cty.Value) {
	text := jsonText(v)
	if redact.IsSecret(text) {
		text = f.secret([]byte(text))
	} else if len(text) > longestFingerprint {
		text = DigestFingerprint([]byte(text))
	}
	f.all[path] = text
}

func (f fingerprinter) localFile(path string, v cty.Value) {
	f.all[path] = Present
	if v.Type() != cty.String {
		return
	}
	if content, ok := f.public[v.AsString()]; ok {
		f.all[path] = DigestFingerprint(content)
	} else if content, ok := f.private[v.AsString()]; ok {
		f.all[path] = f.secret(content)
	}
}

// freeForm adds the fingerprint of a flag or setting whose meaning kinstall does not know. A
// boolean is recorded as it is. Otherwise, the value counts as secret if its name or content
// suggests a credential. Of the remaining values, numbers are recorded as they are, and all others
// as a digest.
func (f fingerprinter) freeForm(path string, v cty.Value) {
	text := jsonText(v)
	_, err := strconv.ParseUint(strings.Trim(text, `"`), 10, 32)
	switch {
	case text == "true" || text == "false":
		f.all[path] = text
	case redact.IsSecret(text, strings.Split(path, ".")...):
		f.all[path] = f.secret([]byte(text))
	case err == nil:
		f.all[path] = text
	default:
		f.all[path] = DigestFingerprint([]byte(text))
	}
}

func jsonText(v cty.Value) string {
	text, err := ctyjson.SimpleJSONValue{Value: v}.MarshalJSON()
	if err != nil {
		panic(fmt.Sprintf("inventory: %v", err)) // can't happen: valueOf built this value from JSON
	}
	return string(text)
}
