package hostapply

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// EncryptionKey creates a key in the pki directory, or encrypts its file.
func EncryptionKey(_ context.Context, t *step.Task, k resource.EncryptionKey) (fact.Record, error) {
	if k.Exists {
		return fact.Record{}, t.Authorities.EncryptEncryptionKey(k.Name)
	}
	return fact.Record{}, t.Authorities.CreateEncryptionKey(k.Name, k.Given)
}
