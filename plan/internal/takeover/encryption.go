package takeover

import (
	"encoding/base64"
	"strings"

	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

var keysQuery = fact.Query{Kind: fact.KindCondition, Name: "kubeadm-encryption", Script: keysScript}

// keysScript prints the encryption configuration of kubeadm's API server without its secrets, in
// base64. The shortest valid secret has 22 characters before its padding. The flag holds a path in
// the container, so the script reads the file through the server's process if that is running.
const keysScript = `manifest=` + layout.ManifestDirectory + `/` + layout.APIServerPod + `.yaml
grep -qs kinstall.io/inputs "$manifest" && exit
file=$(sed -n 's/^[ "'\''-]*--` + layout.EncryptionFlag + `=\([^ "'\'']*\).*/\1/p' "$manifest" | tail -n 1)
[ -n "$file" ] || exit
for pid in $(pidof ` + layout.APIServerPod + `); do
	if [ -r "/proc/$pid/root$file" ]; then file=/proc/$pid/root$file; break; fi
done
{ echo '# found'; sed -E 's|[A-Za-z0-9+/]{22,}=*|AAAA|g' "$file"; } | base64`

// keyring returns the encryption keys of a host's API server, or nil unless that server still has
// kubeadm's manifest and encrypts data. The fingerprints come from the key files in the pki
// directory, and the settings of a KMS plugin from the inventory. The keyring is empty if the
// server's file can't be read.
func (c Cluster) keyring(facts fact.Set) resource.Keyring {
	lines, _ := facts.Condition(keysQuery.Name)
	if len(lines) == 0 || !isKubeadms(facts, serverID) {
		return nil
	}
	ring := resource.Keyring{}
	var config apiserverv1.EncryptionConfiguration
	text, err := base64.StdEncoding.DecodeString(strings.Join(lines, ""))
	if err != nil || yaml.Unmarshal(text, &config) != nil {
		return ring
	}
	for _, entry := range config.Resources {
		var keys []resource.StorageKey
		add := func(provider string, secrets []apiserverv1.Key) {
			for _, secret := range secrets {
				keys = append(keys, resource.StorageKey{Provider: provider, Name: secret.Name, Fingerprint: c.Keys[secret.Name].Fingerprint})
			}
		}
		for _, p := range entry.Providers {
			switch {
			case p.AESCBC != nil:
				add(inventory.ProviderAESCBC, p.AESCBC.Keys)
			case p.Secretbox != nil:
				add(inventory.ProviderSecretbox, p.Secretbox.Keys)
			case p.AESGCM != nil:
				add("aesgcm", p.AESGCM.Keys)
			case p.KMS != nil:
				keys = append(keys, pluginKey(p.KMS.Name, c.Keyring))
			default:
				keys = append(keys, resource.InTheClear())
			}
		}
		for _, name := range entry.Resources {
			if ring[name] == nil { // an API server uses the first entry that lists a resource
				ring[name] = keys
			}
		}
	}
	return ring
}

func pluginKey(name string, wanted resource.Keyring) resource.StorageKey {
	key := resource.StorageKey{Provider: inventory.ProviderKMS, Name: name}
	for _, known := range wanted.Keys() {
		if known.Is(key) {
			return known
		}
	}
	return key
}
