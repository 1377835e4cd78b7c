package resource_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

var (
	inTheClear = resource.InTheClear()
	boxKey     = resource.StorageKey{Provider: "secretbox", Name: "2026-11"}
	cbcKey     = resource.StorageKey{Provider: "aescbc", Name: "key1"}
	plugin     = resource.StorageKey{Provider: "kms", Name: "vault", Endpoint: "unix:///var/run/kmsplugin/a.sock", Timeout: 3 * time.Second}
)

func secretOf(name string) ([]byte, error) {
	if name == "lost" {
		return nil, resource.ErrNoSecret
	}
	return []byte(name + strings.Repeat(".", 32-len(name))), nil
}

// The rendered file is a valid EncryptionConfiguration with the keys in order. A comment line in
// the file lists the keys. ParseKeyring can read that line, which has the fingerprints of the
// secrets but not the secrets themselves.
func TestKeyringRenders(t *testing.T) {
	ring := resource.Keyring{"secrets": {boxKey, cbcKey, plugin, inTheClear}, "configmaps": {cbcKey, inTheClear}}
	text, err := ring.Render(secretOf)
	if err != nil {
		t.Fatal(err)
	}
	var config apiserverv1.EncryptionConfiguration
	if err := yaml.UnmarshalStrict(text, &config); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range config.Resources {
		line := strings.Join(r.Resources, ",") + ":"
		for _, p := range r.Providers {
			switch {
			case p.Secretbox != nil:
				line += " secretbox " + p.Secretbox.Keys[0].Name + "=" + p.Secretbox.Keys[0].Secret
			case p.AESCBC != nil:
				line += " aescbc " + p.AESCBC.Keys[0].Name
			case p.KMS != nil:
				line += fmt.Sprintf(" kms %s %s %s %s", p.KMS.APIVersion, p.KMS.Name, p.KMS.Endpoint, p.KMS.Timeout.Duration)
			case p.Identity != nil:
				line += " identity"
			}
		}
		got = append(got, line)
	}
	secret, _ := secretOf("2026-11")
	want := []string{"configmaps: aescbc key1 identity",
		"secrets: secretbox 2026-11=" + base64.StdEncoding.EncodeToString(secret) + " aescbc key1 kms v2 vault unix:///var/run/kmsplugin/a.sock 3s identity"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	line := strings.Split(string(text), "\n")[1]
	back, err := resource.ParseKeyring(line)
	if err != nil || !back.Fits(ring) || back.Equal(ring) || back["secrets"][0].Fingerprint != resource.Fingerprint(secret) {
		t.Errorf("read back as %v (%v)", back, err)
	}
	if strings.Contains(line, base64.StdEncoding.EncodeToString(secret)) {
		t.Error("the line of keys holds a secret")
	}
	again, err := back.Render(secretOf)
	if err != nil || string(again) != string(text) {
		t.Errorf("rendered again it is another file (%v)", err)
	}

	if text, err = (resource.Keyring{"secrets": {plugin}, "configmaps": {plugin}}).Render(secretOf); err != nil || strings.Count(string(text), "name: vault") != 1 {
		t.Errorf("a plugin stands in two lists (%v):\n%s", err, text)
	}
	if _, err := (resource.Keyring{"secrets": {{Provider: "secretbox", Name: "lost"}}}).Render(secretOf); !errors.Is(err, resource.ErrNoSecret) {
		t.Errorf("without a secret: %v", err)
	}
	other := boxKey
	other.Fingerprint = "another"
	if _, err := (resource.Keyring{"secrets": {other}}).Render(secretOf); err == nil || !strings.Contains(err.Error(), "has changed since the plan was made") {
		t.Errorf("with another secret: %v", err)
	}
}

func TestParseKeyringRejectsInvalidInput(t *testing.T) {
	for _, line := range []string{"", "# keys:", "kind: EncryptionConfiguration", "# keys: []", `# keys: {"secrets":[{"provider":"x","more":1}]}`, "# keys: hush"} {
		if ring, err := resource.ParseKeyring(line); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q is read as %v, %v", line, ring, err)
		}
	}
}

// A key's length is validated, and errors do not reveal the key.
func TestEncryptionKeyValidation(t *testing.T) {
	for _, tt := range []struct {
		provider string
		length   int
		good     bool
	}{
		{"secretbox", 32, true}, {"secretbox", 16, false}, {"secretbox", 31, false}, {"secretbox", 33, false}, {"secretbox", 0, false},
		{"aescbc", 16, true}, {"aescbc", 24, true}, {"aescbc", 32, true}, {"aescbc", 20, false}, {"aescbc", 64, false},
	} {
		secret, err := resource.ParseStorageSecret([]byte(" " + base64.StdEncoding.EncodeToString(make([]byte, tt.length)) + "\n"))
		if err == nil {
			err = resource.CheckStorageSecret(tt.provider, len(secret))
		}
		if (err == nil) != tt.good || err != nil && !strings.Contains(err.Error(), fmt.Sprintf("of %d bytes", tt.length)) {
			t.Errorf("%s, %d bytes: %v", tt.provider, tt.length, err)
		}
	}
	if _, err := resource.ParseStorageSecret([]byte("hush, no base64")); err == nil || strings.Contains(err.Error(), "hush") {
		t.Errorf("no base64: %v", err)
	}
}

// The file counts as up to date only after kinstall has verified that the API server loaded it.
func TestEncryptionConfigDiff(t *testing.T) {
	known := boxKey
	known.Fingerprint = "f"
	config := resource.EncryptionConfig{Path: "/e", Keyring: resource.Keyring{"secrets": {known}}}
	const line = `# keys: {"secrets":[{"provider":"secretbox","name":"2026-11","fingerprint":"f"}]}`
	good := fact.File{Exists: true, Type: "file", Mode: 0o600, Owner: "root", Group: "root", SHA256: "sum"}
	open := good
	open.Mode = 0o644
	proven := fact.Record{Digest: "0600 root:root", Files: map[string]string{"/e": "sum"}}
	unproven := proven
	unproven.Unproven = true
	for _, tt := range []struct {
		name   string
		file   fact.File
		line   string
		record fact.Record
		want   resource.Action
		reason string
	}{
		{"nothing there", fact.File{}, "", fact.Record{}, resource.Create, ""},
		{"deleted", fact.File{}, "", proven, resource.Create, "deleted on the host"},
		{"as it is to be", good, line, proven, resource.NoOp, ""},
		{"not verified as loaded", good, line, unproven, resource.Update, "no apply has verified that the API server loaded"},
		{"of an apply that died", good, line, fact.Record{}, resource.Update, "no apply has verified that the API server loaded"},
		{"changed on the host", good, line, fact.Record{Files: map[string]string{"/e": "other"}}, resource.Update, "no apply has verified that the API server loaded"},
		{"other keys", good, strings.Replace(line, "2026-11", "2025", 1), proven, resource.Update, "changed in the inventory"},
		{"another secret", good, strings.Replace(line, `"f"`, `"g"`, 1), proven, resource.Update, "changed in the inventory"},
		{"open to all", open, line, proven, resource.Update, "changed on the host"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			facts := fact.NewSet(fact.Host{State: fact.State{Resources: map[string]*fact.Record{}}})
			if !tt.record.Empty() {
				facts.Host.State.Resources["encryption:/e"] = &tt.record
			}
			facts.Put(fact.Key{Kind: fact.KindFile, Name: "/e"}, tt.file)
			facts.Put(fact.Key{Kind: fact.KindKeyring, Name: "/e"}, fact.Value{Exists: tt.file.Exists, Value: tt.line})
			change, err := config.Diff(facts)
			if err != nil || change.Action != tt.want || !strings.Contains(fmt.Sprint(change.Reasons), tt.reason) {
				t.Errorf("%s because %v (%v), want %s", change.Action, change.Reasons, err, tt.want)
			}
			if change.Action != resource.NoOp && !change.Sensitive {
				t.Error("its content may be shown")
			}
		})
	}
	facts := fact.NewSet(fact.Host{})
	facts.Put(fact.Key{Kind: fact.KindFile, Name: "/e"}, good)
	facts.Put(fact.Key{Kind: fact.KindKeyring, Name: "/e"}, fact.Value{Exists: true})
	if _, err := config.Diff(facts); err == nil || !strings.Contains(err.Error(), "/e: the file does not list its keys") {
		t.Errorf("somebody else's file: %v", err)
	}
}
