// Package saved implements saved plans. `kinstall plan -out` writes a saved plan, `kinstall show`
// prints it, and `kinstall apply` applies it. Another user can apply it later, if the inputs and
// hosts have not changed.
//
// A saved plan holds no secrets. It lists the changes that the user approved, and apply does not
// execute it directly. Instead, apply reads the state of the hosts again, computes the changes, and
// compares them with the saved changes (Plan.Compare). Apply then makes exactly the approved
// changes that are still needed.
package saved

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/scrypt"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
)

// Format is the version of the file format. It changes whenever older files can no longer be read
// or trusted.
const Format = 1

// Plan is the content of a saved plan file.
type Plan struct {
	Format  int    `json:"kinstall_plan"`
	Version string `json:"version"` // version of kinstall that wrote the plan
	// Inventory is the inventory path as given on the command line. Options holds the flags.
	Inventory string  `json:"inventory"`
	Options   Options `json:"options"`
	// Salt is the scrypt salt for the digests of data that may contain secrets.
	Salt   []byte  `json:"salt"`
	Inputs []Input `json:"inputs"`
	// Changes lists the changes that apply may make.
	Changes []Change `json:"changes"`
	// Document is the plan as it is displayed.
	Document render.Document `json:"document"`
	// Scripts are for review only. Apply never runs them; it generates scripts from its own delta.
	Scripts *render.ScriptTable `json:"scripts,omitempty"`
}

// Options holds the command-line flags of the plan. It excludes variable values, which may be
// secret and are recorded as Inputs.
type Options struct {
	Limit           []string `json:"limit,omitempty"`
	Forget          []string `json:"forget,omitempty"`
	Reset           bool     `json:"reset,omitempty"`
	SkipUnreachable bool     `json:"skip_unreachable,omitempty"`
	RenewalsOnly    bool     `json:"renewals_only,omitempty"`
	RenewNow        bool     `json:"renew_now,omitempty"`
	VarFiles        []string `json:"var_files,omitempty"`
	AcceptOutages   []string `json:"accept_outages,omitempty"`
	// Restores is the path of the backup, if this is the plan of an etcd restore. Such a plan can
	// be shown but not applied.
	Restores string `json:"restores,omitempty"`
}

// Source is an input of a plan: a file, a CA or the variables. Empty Content means that the input
// does not exist.
type Source struct {
	Name    string // "lab.hcl", "authority etcd"
	Content []byte
}

// Input is a Source as the plan file stores it: a digest replaces the content.
type Input struct {
	Name   string `json:"name"`
	Digest string `json:"digest"` // "" if the source did not exist
}

// Change is the stored form of a change, for comparison at apply time.
type Change struct {
	Host   string          `json:"host"` // a host name, "(operator)" or "(cluster)"
	ID     resource.ID     `json:"id"`
	Action resource.Action `json:"action"`
	Found  string          `json:"found"`  // the resource's state on the host when the plan was saved, for display
	Digest string          `json:"digest"` // digest of the old and the new state
}

// New builds a saved plan from a delta and its sources. salt must be at least 16 random bytes.
func New(version, inventory string, o Options, sources []Source, d *plan.Delta, salt []byte) (Plan, error) {
	p := Plan{Format: Format, Version: version, Inventory: inventory, Options: o, Salt: salt, Document: render.NewDocument(d)}
	var err error
	if p.Inputs, err = inputs(salt, sources); err != nil {
		return Plan{}, err
	}
	p.Changes, err = changes(salt, d)
	return p, err
}

// Encode returns the content of the plan file.
func (p Plan) Encode() ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", " ")
	err := encoder.Encode(p)
	return b.Bytes(), err
}

// Is reports whether the content is a saved plan. It accepts every format version.
func Is(content []byte) bool {
	var head struct {
		Format *int `json:"kinstall_plan"`
	}
	content = bytes.TrimLeft(content, " \t\r\n")
	return bytes.HasPrefix(content, []byte("{")) && json.Unmarshal(content, &head) == nil && head.Format != nil
}

// Decode parses a plan. It rejects other format versions, whose fields may have different meanings.
func Decode(content []byte) (Plan, error) {
	var head struct {
		Format  int    `json:"kinstall_plan"`
		Version string `json:"version"`
	}
	if err := json.Unmarshal(content, &head); err != nil {
		return Plan{}, err
	}
	if head.Format != Format {
		return Plan{}, &FormatError{Found: head.Format, Version: head.Version}
	}
	var p Plan
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&p); err != nil {
		return Plan{}, err
	}
	return p, nil
}

// FormatError reports a plan in an unsupported format version.
type FormatError struct {
	Found   int
	Version string // version of kinstall that wrote the plan
}

// Error implements error.
func (e *FormatError) Error() string {
	return fmt.Sprintf("it has format version %d and was written by kinstall %s; this kinstall reads format version %d", e.Found, e.Version, Format)
}

// Hint returns the suggested fix.
func (e *FormatError) Hint() string { return "create a new plan with this version of kinstall" }

func inputs(salt []byte, sources []Source) ([]Input, error) {
	all := make([]Input, len(sources))
	for i, s := range sources {
		all[i].Name = s.Name
		if len(s.Content) == 0 {
			continue
		}
		var err error
		if all[i].Digest, err = digest(salt, s.Content); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b Input) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

func changes(salt []byte, d *plan.Delta) ([]Change, error) {
	all := []Change{}
	shown := map[resource.Text]resource.Text{} // most files are the same on many hosts
	for _, item := range d.Items {
		if !item.Change.Changes() {
			continue
		}
		change := *item.Change
		secret := change.Sensitive && change.Evidence != ""
		if text := change.Text; text != nil {
			if _, ok := shown[*text]; !ok {
				shown[*text] = text.Redacted()
			}
			secret = secret || shown[*text] != *text
		}
		c := Change{Host: item.Step.Host, ID: item.Step.Resource.ID(), Action: change.Action, Found: found(&change, secret)}
		var err error
		if c.Digest, err = digestOf(salt, &change, secret); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// digestOf hashes the old and new state of a change. It excludes the reasons, because their wording
// may differ after the plan is partly applied.
func digestOf(salt []byte, c *resource.Change, secret bool) (string, error) {
	content, err := json.Marshal(struct {
		Action   resource.Action
		Fields   []resource.Field
		Text     *resource.Text
		Removes  []string
		Evidence string
	}{c.Action, c.Fields, c.Text, c.Removes, c.Evidence})
	if err != nil {
		return "", err
	}
	if secret {
		return digest(salt, content)
	}
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:]), nil
}

// digest hashes data that may contain a short secret, such as a password. It uses scrypt, which
// takes about 40 ms per hash, so that an attacker can't quickly test guesses against the digest.
func digest(salt, content []byte) (string, error) {
	sum := sha256.Sum256(content)
	const cost, blocks, parallel, length = 1 << 14, 8, 1, 32
	key, err := scrypt.Key(sum[:], salt, cost, blocks, parallel, length)
	return hex.EncodeToString(key), err
}

// The function found describes the current state of the resource that a change modifies, such as
// "mode 0644" or "nothing".
func found(c *resource.Change, secret bool) string {
	const enough = 12 // hex digits needed to tell two digests apart
	switch {
	case secret && c.Evidence != "":
		return "other content (sensitive, not shown)"
	case len(c.Evidence) > enough:
		return "sha256 " + c.Evidence[:enough] + "…"
	case c.Evidence != "":
		return c.Evidence
	}
	text := ""
	for _, f := range c.Fields {
		if f.Before != "" && !f.Sensitive {
			if text != "" {
				text += ", "
			}
			text += f.Name + " " + f.Before
		}
	}
	switch {
	case text != "":
		return redact.Set(nil).Text(text)
	case c.Text != nil && c.Text.Before != "" && !secret:
		sum := sha256.Sum256([]byte(c.Text.Before))
		return c.Text.Name + " with sha256 " + hex.EncodeToString(sum[:])[:enough] + "…"
	case c.Action == resource.Create:
		return "nothing"
	}
	return ""
}
