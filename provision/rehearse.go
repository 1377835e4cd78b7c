package provision

import (
	"context"
	"crypto/tls"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/runtimes"
	"github.com/kinstall/kinstall/provision/internal/software"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// Rehearsal shows the scripts that applying a delta would run, without contacting any host. It runs
// the same code as Apply, but against fake machines that only record their commands. It generates
// no keys or certificates, so the result contains no secrets.
type Rehearsal struct{ delta *plan.Delta }

// Rehearse returns a Rehearsal, which shows the scripts that applying d would run.
func Rehearse(d *plan.Delta) Rehearsal { return Rehearsal{d} }

// uploaded is the placeholder for the path of an upload on the host.
const uploaded = "UPLOAD"

// Scripts returns the scripts that an item runs on its host.
func (r Rehearsal) Scripts(ctx context.Context, item plan.Item) render.Scripts {
	result := render.Scripts{Scripts: []render.Script{}}
	switch {
	case item.Step.Host == plan.Operator:
		result.Open = "nothing: this step runs on your workstation"
		return result
	case item.Step.Host == plan.Cluster:
		result.Open = "nothing: this step only sends requests to the Kubernetes API or to etcd"
		return result
	case !item.Change.Changes() || item.Change.Action == resource.Verify:
		result.Open = "nothing: this step changes nothing"
		return result
	}
	deferred := item.Change.Action == resource.Deferred
	runtime := runtimes.Of(r.delta.Plan.Inventory.Runtime.Kind)
	switch r := item.Step.Resource.(type) {
	case resource.Image:
		result.Scripts = append(result.Scripts, render.Script{Text: software.ImportScript(runtime, r, uploaded, []string{r.Reference})})
		result.Open = "if the image has another name in the archive, it is also tagged with this name"
		if !deferred && item.Change.Repair == nil {
			result.Open = "runs only if the host does not have the archive's image yet; " + result.Open
		}
		if deferred {
			result.Open = "runs only if the image is missing, which is checked during apply; " + result.Open
		}
		return result
	case resource.Migration:
		result.Open = "after the drain, Cilium's CNI configuration replaces kinstall's in /etc/cni/net.d"
		return result
	case resource.ServingCertificate, resource.RotatedCertificate:
		if deferred {
			result.Open = "nothing: the kubelet requests the certificate, and receives it if the request matches the inventory"
			return result
		}
	}
	host, _ := r.delta.Plan.Inventory.Host(item.Step.Host)
	host.Name = item.Step.Host // a removed host is not in the inventory
	cas := &rehearsedAuthorities{}
	rehearsed, seen := fleet.NewRehearsed(r.delta.Plan.Inventory, cas, host)
	e := &Executor{Fleet: rehearsed, Releases: noReleases{}, tokens: rehearsedTokens{cas}}
	e.connect(r.delta)
	e.parts.daemons.AwaitKubeletStart = func(context.Context, resource.Process, func(string)) error { return nil } // it would query the host
	t := e.unconnectedTask(item)
	t.Machine, t.Staged = rehearsed.Machines[host.Name], uploaded
	unknown := t.placeholders()
	_, err := t.perform(ctx)

	hidden := func(f resource.Field) bool { return f.Sensitive }
	private := item.Change.Sensitive || slices.ContainsFunc(item.Change.Fields, hidden) || cas.asked || unknown
	if text := item.Change.Text; text != nil && text.Redacted() != *text {
		private = true
	}
	for _, command := range seen.Commands {
		result.Scripts = append(result.Scripts, shownScript(item, command, private))
	}
	switch {
	case errors.Is(err, fleet.ErrAnswer), err != nil && len(seen.Commands) == 0:
		result.Open = err.Error()
	case deferred:
		result.Open = "runs only if needed, which is checked during apply"
	}
	return result
}

// digests matches SHA-256 digests, so that they can be masked in scripts that write
// secret or generated content. A short secret could be guessed from its digest, and the digest of
// generated content is not known before apply.
var digests = regexp.MustCompile(`\b[0-9a-f]{64}\b`)

// maxShownInput limits how many bytes of a script's standard input are shown.
const maxShownInput = 4096

func shownScript(item plan.Item, command ssh.Command, private bool) render.Script {
	s := render.Script{Text: strings.TrimPrefix(command.Script, fleet.ScriptHeader)}
	if c, ok := item.Step.Resource.(resource.Command); ok { // the only scripts that contain the user's text
		for _, script := range []string{c.Script, c.Unless} {
			if hidden := redact.Set(nil).File(script); hidden != script {
				s.Text = strings.ReplaceAll(s.Text, shell.Quote(script), shell.Quote(hidden))
			}
		}
	}
	if private {
		s.Text = digests.ReplaceAllString(s.Text, "SHA-256")
		return s
	}
	if text := item.Change.Text; len(command.Stdin) == 0 || text != nil && text.After == string(command.Stdin) || !utf8.Valid(command.Stdin) {
		return s
	}
	if s.Input = redact.Set(nil).File(string(command.Stdin)); len(s.Input) > maxShownInput {
		s.Input = s.Input[:strings.LastIndexByte(s.Input[:maxShownInput], '\n')+1] + "…\n"
	}
	return s
}

// placeholders sets a placeholder digest for each input file of the task's service whose
// content is generated only during apply, such as a certificate. The service's script can't be
// built without these digests. placeholders reports whether it set any placeholder.
func (t *task) placeholders() bool {
	unknown := false
	for _, input := range resource.InputsOf(t.Step.Resource) {
		id := input.ID()
		if _, known := input.InputDigest(t.Facts); !known {
			t.executor.session.SetPendingRecord(plan.NewStepID(t.Step.Host, id), fact.Record{Files: map[string]string{id.Name(): "SHA-256"}})
			unknown = true
		}
	}
	return unknown
}

// noReleases implements Releases without any files.
type noReleases struct{}

func (noReleases) Packages(context.Context, string) (string, error) { return "", nil }

func (noReleases) URL(string) string { return "" }

func (noReleases) Fetch(context.Context, string, string, func(done, total int64)) (string, error) {
	return "", fleet.ErrAnswer
}

// rehearsedAuthorities is a placeholder for the CAs. It records whether an applier requested
// content that is not part of the plan, such as a key.
type rehearsedAuthorities struct{ asked bool }

var _ fleet.Authorities = (*rehearsedAuthorities)(nil)

func (s *rehearsedAuthorities) placeholder() []byte {
	s.asked = true
	return []byte("made then\n")
}

func (*rehearsedAuthorities) Certificate(string) []byte                             { return nil }
func (*rehearsedAuthorities) Chain(string) []byte                                   { return nil }
func (*rehearsedAuthorities) SHA256(string, resource.Part) string                   { return "" }
func (*rehearsedAuthorities) Encrypted(string) bool                                 { return false }
func (*rehearsedAuthorities) Exists(string) bool                                    { return false }
func (*rehearsedAuthorities) EncryptionKeys() map[string]resource.EncryptionKeyFile { return nil }
func (*rehearsedAuthorities) Stage(string) resource.Stage                           { return "" }
func (*rehearsedAuthorities) Save(string) error                                     { return fleet.ErrAnswer }
func (*rehearsedAuthorities) Create(resource.Authority) error                       { return fleet.ErrAnswer }
func (*rehearsedAuthorities) Encrypt(string) error                                  { return fleet.ErrAnswer }
func (*rehearsedAuthorities) CreateEncryptionKey(string, []byte) error              { return fleet.ErrAnswer }
func (*rehearsedAuthorities) EncryptEncryptionKey(string) error                     { return fleet.ErrAnswer }
func (s *rehearsedAuthorities) EncryptionKey(string) ([]byte, error)                { return s.placeholder(), nil }
func (s *rehearsedAuthorities) Bytes(string, resource.Part) ([]byte, error) {
	return s.placeholder(), nil
}
func (s *rehearsedAuthorities) Issue(context.Context, resource.Certificate) (certificate, key []byte, err error) {
	return s.placeholder(), s.placeholder(), nil
}

// Copy implements pkiCopier.
func (s *rehearsedAuthorities) Copy(_ resource.PKICopy, recipient *keyset.Header) (content, newKey []byte, err error) {
	if recipient == nil {
		newKey = s.placeholder()
	}
	return s.placeholder(), newKey, nil
}

// rehearsedTokens is a placeholder for bootstrap tokens.
type rehearsedTokens struct{ cas *rehearsedAuthorities }

func (s rehearsedTokens) Create(context.Context, time.Duration) (cluster.Token, error) {
	s.cas.asked = true
	return cluster.Token{}, nil
}

func (rehearsedTokens) Remove(context.Context, cluster.Token) error { return nil }

func (*rehearsedAuthorities) ClientTLS(string, string, []string, time.Duration) (*tls.Config, error) {
	return nil, fleet.ErrAnswer
}
