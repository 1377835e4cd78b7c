package probe

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

// For a file with encryption keys, the host sends only the comment line that names the keys, never
// their secrets.
func TestKeyrings(t *testing.T) {
	const line = `# keys: {"secrets":[{"provider":"secretbox","name":"it's"}]}`
	for name, tt := range map[string]struct {
		content string // "" for no file
		want    fact.Value
	}{
		"nothing there":      {"", fact.Value{}},
		"keys":               {"# Written by kinstall.\n" + line + "\nsecret: hush\n", fact.Value{Exists: true, Value: line}},
		"only the first":     {line + "\n# keys: hush\n", fact.Value{Exists: true, Value: line}},
		"somebody else's":    {"kind: EncryptionConfiguration\nsecret: hush\n", fact.Value{Exists: true}},
		"no line at all":     {"secret: # keys: hush", fact.Value{Exists: true}},
		"a line without end": {line, fact.Value{Exists: true, Value: line}},
	} {
		for shellName, shell := range shells(t) {
			t.Run(name+"/"+shellName, func(t *testing.T) {
				m := newMachine(t, shell)
				path := filepath.Join(m.root, "it's a file.yaml")
				if tt.content != "" {
					write(t, path, tt.content, 0o600)
				}
				set, err := m.probe(t, []fact.Query{{Kind: fact.KindKeyring, Name: path}})
				if err != nil {
					t.Fatal(err)
				}
				got, err := set.Keyring(path)
				got.Value = strings.TrimSuffix(got.Value, "\n")
				if diff := cmp.Diff(tt.want, got); diff != "" || err != nil {
					t.Errorf("%v (-want +got):\n%s", err, diff)
				}
			})
		}
	}
}
