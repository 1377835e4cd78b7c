package convert

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"

	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/inventory"
)

// keyName matches the key names that are safe in a file name.
var keyName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// A writer is the provider and key with which API servers encrypt a resource. The zero value means
// no encryption.
type writer struct{ provider, key, endpoint, timeout string }

const reencrypt = "Add a secretbox or aescbc key as the first provider, rewrite the objects with `kubectl get RESOURCE -A -o json | kubectl replace -f -`, and remove the old provider."

// encryption copies every key into the pki directory, and names the writing key in the inventory.
// None of its findings can be accepted, because a lost key makes data unreadable.
func (k *component) encryption() {
	delete(k.args, "encryption-provider-config-automatic-reload")
	file := take(k.args, "encryption-provider-config")
	if file == "" {
		return
	}
	content, ok := k.read(file)
	var config apiserverv1.EncryptionConfiguration
	if ok && yaml.Unmarshal(content, &config) != nil {
		k.refuse(k.node, "Repair the file.", "%s is not an EncryptionConfiguration.", file)
		return
	}
	var first writer
	var resources []string
	for _, rule := range config.Resources {
		var keys []writer
		for _, provider := range rule.Providers {
			keys = append(keys, k.encryptionKeys(file, provider)...)
		}
		switch {
		case !slices.ContainsFunc(keys, func(w writer) bool { return w != writer{} }):
			continue
		case keys[0] == writer{}:
			k.refuse(k.node, "Finish turning encryption on or off.", "%s has keys for %v, but its first provider is identity.", file, rule.Resources)
			continue
		case first == writer{}:
			first = keys[0]
		case first != keys[0]:
			k.refuse(k.node, "Use the same first key for all resources, and rewrite the objects.", "%s encrypts resources with different keys, and the inventory has one key.", file)
		}
		resources = append(resources, rule.Resources...)
	}
	if first == (writer{}) {
		return
	}
	b := k.root.child("encryption", "")
	b.set("provider", first.provider)
	b.set("key", first.key)
	b.set("endpoint", first.endpoint)
	b.setUnless("timeout", first.timeout, "3s")
	if slices.Sort(resources); !slices.Equal(resources, []string{"secrets"}) {
		b.set("resources", slices.Compact(resources))
	}
}

func (k *component) encryptionKeys(file string, p apiserverv1.ProviderConfiguration) []writer {
	var provider string
	var keys []apiserverv1.Key
	switch {
	case p.Identity != nil:
		return []writer{{}}
	case p.KMS != nil && p.KMS.APIVersion == "v2":
		w := writer{provider: inventory.ProviderKMS, key: p.KMS.Name, endpoint: p.KMS.Endpoint}
		if p.KMS.Timeout != nil {
			w.timeout = fmt.Sprint(p.KMS.Timeout.Duration)
		}
		return []writer{w}
	case p.AESCBC != nil:
		provider, keys = "aescbc", p.AESCBC.Keys
	case p.Secretbox != nil:
		provider, keys = "secretbox", p.Secretbox.Keys
	case p.AESGCM != nil:
		k.refuse(k.node, reencrypt, "%s uses the provider aesgcm, which kinstall does not support.", file)
	default:
		k.refuse(k.node, reencrypt, "%s uses KMS v1 or an unknown provider, which kinstall does not support.", file)
	}
	var all []writer
	for _, key := range keys {
		secret, err := base64.StdEncoding.DecodeString(key.Secret)
		name, text := "encryption-"+key.Name+".key", base64.StdEncoding.EncodeToString(secret)+"\n"
		before, known := k.PKI[name]
		switch {
		case err != nil || !keyName.MatchString(key.Name):
			k.refuse(k.node, reencrypt, "The key %q in %s has an invalid secret, or a name that can't be part of a file name.", key.Name, file)
		case known && string(before.Content) != text:
			k.refuse(k.node, reencrypt, "Two different encryption keys have the name %q.", key.Name)
		default:
			k.PKI[name] = File{Content: []byte(text), Secret: true}
			all = append(all, writer{provider: provider, key: key.Name})
		}
	}
	return all
}
