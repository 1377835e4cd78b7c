package hostapply

import (
	"context"
	"errors"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// pkiCopier is implemented by *pki.Store.
type pkiCopier interface {
	Copy(c resource.PKICopy, recipient *keyset.Header) (content, newKey []byte, err error)
}

// PKICopy writes the encrypted copy of the pki directory to a node. If possible, it encrypts the
// copy for the recovery key that the node already has. Only one file then changes, and it is
// replaced atomically, so a crash can't leave the node with a copy that its key can't decrypt.
func PKICopy(ctx context.Context, t *step.Task, c resource.PKICopy) (fact.Record, error) {
	copier, ok := t.Authorities.(pkiCopier)
	if !ok {
		return fact.Record{}, errors.New("the pki directory can't be copied")
	}
	var recipient *keyset.Header
	header, decryptable, err := resource.FoundPKICopy(t.Facts)
	if key, _ := t.Facts.File(resource.PKICopyKeyPath); err == nil && decryptable && key.Mode == c.Own().Mode && key.Owner == c.Own().Owner && key.Group == c.Own().Group {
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
	writes = append(writes, fleet.FileWrite{Path: resource.PKICopyPath, Content: content, Own: c.Own(), Before: t.Change.Evidence})
	return c.Own().Record(digests), t.Machine.WriteFiles(ctx, t.Label, writes...)
}
