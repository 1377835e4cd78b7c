package hostapply

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// Authority writes a CA to the local pki directory. Depending on the resource, it creates the CA,
// encrypts the key of an existing CA, or saves the next stage of a CA rotation.
func Authority(_ context.Context, t *step.Task, a resource.Authority) (fact.Record, error) {
	switch {
	case a.Stage != "":
		return fact.Record{}, t.Authorities.Save(a.Name)
	case a.Exists:
		return fact.Record{}, t.Authorities.Encrypt(a.Name)
	}
	return fact.Record{}, t.Authorities.Create(a)
}

// AuthorityFile writes one part of a CA, such as its certificate, to the host.
func AuthorityFile(ctx context.Context, t *step.Task, f resource.AuthorityFile) (fact.Record, error) {
	content, err := t.Authorities.Bytes(f.Authority, f.Part)
	if err != nil {
		return fact.Record{}, err
	}
	own := f.Own()
	return own.Record(map[string]string{f.Path: resource.SHA256(content)}), t.Machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.Label, Path: f.Path, Content: content, Own: own, Before: t.Change.Evidence, AnyBefore: packageWasMissing(t, f.Packages),
	})
}
