package provision

import (
	"context"
	"fmt"
	"os"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/localfile"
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

func applyLockFile(_ context.Context, _ *task, l resource.LockFile) (fact.Record, error) {
	found, err := os.ReadFile(l.Path)
	if err != nil && !os.IsNotExist(err) {
		return fact.Record{}, err
	}
	if string(found) != string(l.Before) {
		return fact.Record{}, fmt.Errorf("%s: %w", l.Path, fleet.ErrStale)
	}
	return fact.Record{}, localfile.Replace(l.Path, l.After, 0o644) // it holds no secret and is committed
}

func applyEncryptionKey(_ context.Context, t *task, k resource.EncryptionKey) (fact.Record, error) {
	if k.Exists {
		return fact.Record{}, t.executor.Fleet.Authorities.EncryptEncryptionKey(k.Name)
	}
	return fact.Record{}, t.executor.Fleet.Authorities.CreateEncryptionKey(k.Name, k.Given)
}
