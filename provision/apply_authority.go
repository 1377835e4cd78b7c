package provision

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

func applyAuthority(_ context.Context, t *task, a resource.Authority) (fact.Record, error) {
	switch {
	case a.Stage != "":
		return fact.Record{}, t.executor.Fleet.Authorities.Save(a.Name)
	case a.Exists:
		return fact.Record{}, t.executor.Fleet.Authorities.Encrypt(a.Name)
	}
	return fact.Record{}, t.executor.Fleet.Authorities.Create(a)
}

func applyAuthorityFile(ctx context.Context, t *task, f resource.AuthorityFile) (fact.Record, error) {
	content, err := t.executor.Fleet.Authorities.Bytes(f.Authority, f.Part)
	if err != nil {
		return fact.Record{}, err
	}
	own := f.Own()
	return own.Record(map[string]string{f.Path: resource.SHA256(content)}), t.machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.label(), Path: f.Path, Content: content, Own: own, Before: t.item.Change.Evidence, AnyBefore: t.packageWasMissing(f.Packages),
	})
}
