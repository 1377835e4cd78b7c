package provision

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// pkiCopier is implemented by *pki.Store.
type pkiCopier interface {
	Copy(c resource.PKICopy, recipient *keyset.Header) (content, newKey []byte, err error)
}

// applyPKICopy keeps the node's recovery key where possible. One rename then replaces the
// copy, and a crash can't leave a copy without its key.
func applyPKICopy(ctx context.Context, t *task, c resource.PKICopy) (fact.Record, error) {
	copier, ok := t.executor.Fleet.Authorities.(pkiCopier)
	if !ok {
		return fact.Record{}, errors.New("the pki directory can't be copied")
	}
	var recipient *keyset.Header
	header, decryptable, err := resource.FoundPKICopy(t.facts())
	if key, _ := t.facts().File(resource.PKICopyKeyPath); err == nil && decryptable && key.Mode == c.Own().Mode && key.Owner == c.Own().Owner && key.Group == c.Own().Group {
		recipient = &header
	}
	content, newKey, err := copier.Copy(c, recipient)
	if err != nil {
		return fact.Record{}, err
	}
	digests := map[string]string{resource.PKICopyPath: resource.SHA256(content), resource.PKICopyKeyPath: header.KeySHA256}
	var writes []fleet.FileWrite
	if newKey != nil {
		digests[resource.PKICopyKeyPath] = resource.SHA256(newKey)
		writes = append(writes, fleet.FileWrite{Path: resource.PKICopyKeyPath, Content: newKey, Own: c.Own(), AnyBefore: true})
	}
	writes = append(writes, fleet.FileWrite{Path: resource.PKICopyPath, Content: content, Own: c.Own(), Before: t.item.Change.Evidence})
	return c.Own().Record(digests), t.machine.WriteFiles(ctx, t.label(), writes...)
}
