package provision

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

const (
	// readTimeout limits the wait for an API server to reload its encryption configuration. The
	// server polls the file once a minute.
	readTimeout = 3 * time.Minute
	// readInterval is the time between two checks for that reload.
	readInterval = 2 * time.Second
	// The constant rewrites is the maximum number of times that objects are rewritten. The step
	// fails if some objects in etcd still don't have the desired encryption after the last rewrite.
	rewrites = 3
)

func applyEncryptionConfig(ctx context.Context, t *task, c resource.EncryptionConfig) (fact.Record, error) {
	return t.encryptionFile(ctx, c)
}

// applyEncryptionStage writes an intermediate version of the encryption configuration while the
// keys are being changed. The EncryptionStage resource exists only during that change, so the
// file's state record is stored under the ID of the permanent EncryptionConfig resource.
func applyEncryptionStage(ctx context.Context, t *task, s resource.EncryptionStage) (fact.Record, error) {
	record, err := t.encryptionFile(ctx, s.EncryptionConfig)
	if err == nil {
		record.Unproven = !s.Read
		t.machine.State.Put(s.EncryptionConfig.ID(), record)
	}
	return fact.Record{}, err
}

// encryptionFile writes the encryption configuration. If an API server is using the file,
// encryptionFile waits for the reload. It restores the previous file if the server does not load
// the new file.
func (t *task) encryptionFile(ctx context.Context, c resource.EncryptionConfig) (fact.Record, error) {
	secrets := t.executor.Fleet.Authorities.EncryptionKey
	content, err := c.Keyring.Render(secrets)
	if err != nil {
		return fact.Record{}, err
	}
	before := t.item.Change.Evidence
	if c.Before != nil {
		if before, err = t.checkedDigest(ctx, c); err != nil {
			return fact.Record{}, err
		}
	}
	write := fleet.FileWrite{Label: t.label(), Path: c.Path, Content: content, Own: c.Own(), Before: before}
	if err := t.machine.WriteFile(ctx, write); err != nil {
		return fact.Record{}, err
	}
	digest := resource.SHA256(content)
	record := c.Own().Record(map[string]string{c.Path: digest})
	if !c.Read {
		return record, nil
	}
	failure := t.waitConfigLoaded(ctx, c.Path, digest)
	if failure == nil {
		return record, nil
	}
	if c.Before == nil || c.Before.Fits(c.Keyring) {
		return fact.Record{}, failure
	}
	if content, err = c.Before.Render(secrets); err == nil {
		write.Content, write.Before = content, digest
		err = t.machine.WriteFile(context.WithoutCancel(ctx), write)
	}
	if err != nil {
		return fact.Record{}, errors.Join(failure, fmt.Errorf("the previous file could not be restored: %w", err))
	}
	return fact.Record{}, fmt.Errorf("%w; the previous file was restored", failure)
}

// checkedDigest returns the current digest of the encryption configuration file on the host. The
// file must contain either the previous or the desired keys. Otherwise it has changed since the
// plan, and checkedDigest returns ErrStale.
func (t *task) checkedDigest(ctx context.Context, c resource.EncryptionConfig) (string, error) {
	facts, _, err := t.machine.Ask(ctx, c.Queries())
	if err != nil {
		return "", err
	}
	found, exists, _, err := resource.FoundKeyring(facts, c.Path)
	if err != nil {
		return "", err
	}
	if !exists || !found.Fits(c.Before) && !found.Fits(c.Keyring) {
		return "", fmt.Errorf("%s: %w", c.Path, fleet.ErrStale)
	}
	file, err := facts.File(c.Path)
	return file.SHA256, err
}

// waitConfigLoaded waits until the host's API server has loaded the encryption configuration with
// the given digest.
func (t *task) waitConfigLoaded(ctx context.Context, path, digest string) error {
	facts, _, err := t.machine.Ask(ctx, []fact.Query{{Kind: fact.KindFile, Name: path}})
	if err != nil {
		return err
	}
	file, err := facts.File(path)
	if err != nil {
		return err
	}
	t.report("waiting for the API server to reload the file (it checks once a minute)")
	ctx, cancel := t.executor.Fleet.WithTimeout(ctx, readTimeout)
	defer cancel()
	for {
		err := t.executor.checks.hasRead(ctx, t.item.Step.Host, digest, file.CTime)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s after %s (cluster.timeout_factor): %w", path, t.executor.Fleet.Scaled(readTimeout), err)
		case <-time.After(readInterval):
		}
	}
}

// hasRead implements checker.
func (e clusterChecks) hasRead(ctx context.Context, host, digest string, since time.Time) error {
	instance, err := e.instance(e.Fleet.APIServer(host))
	if err != nil {
		return err
	}
	return instance.HasRead(ctx, digest, since)
}

// applyRewrite rewrites all objects of one API resource, such as Secrets, until etcd stores them
// all encrypted with the desired key. It may need several passes, because API requests that were
// already in progress can still write objects with the old key.
func applyRewrite(ctx context.Context, t *task, r resource.Rewrite) (fact.Record, error) {
	ctx, cancel := t.executor.Fleet.WithTimeout(ctx, fleet.LongStepTime)
	defer cancel()
	defer context.AfterFunc(t.executor.stopping, cancel)()
	members, config, err := t.executor.etcd(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	client, err := t.executor.kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	for i := range rewrites + 1 {
		found, err := cluster.StoredObjects(ctx, members, config, r.Resource)
		if err != nil || found.All(r.Key.Prefix()) {
			return fact.Record{}, err
		}
		if i == rewrites {
			break
		}
		if err := client.Rewrite(ctx, r.Resource, t.report); err != nil {
			return fact.Record{}, err
		}
	}
	return fact.Record{}, fmt.Errorf("not all %s in etcd have the desired encryption (%s) after %d rewrites: another client, or an API server that is not in the inventory, is writing to etcd", r.Resource, r.Key, rewrites)
}

func applyEncryptionKey(_ context.Context, t *task, k resource.EncryptionKey) (fact.Record, error) {
	if k.Exists {
		return fact.Record{}, t.executor.Fleet.Authorities.EncryptEncryptionKey(k.Name)
	}
	return fact.Record{}, t.executor.Fleet.Authorities.CreateEncryptionKey(k.Name, k.Given)
}
