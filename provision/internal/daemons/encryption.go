package daemons

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
)

const (
	// readTimeout limits the wait for an API server to reload its encryption configuration. The
	// server polls the file once a minute.
	readTimeout = 3 * time.Minute
	// readInterval is the time between two checks for that reload.
	readInterval = 2 * time.Second
)

// EncryptionConfig writes the final encryption configuration.
func (ap *Appliers) EncryptionConfig(ctx context.Context, t *step.Task, c resource.EncryptionConfig) (fact.Record, error) {
	return ap.encryptionFile(ctx, t, c)
}

// EncryptionStage writes an intermediate version of the encryption configuration while the
// keys are being changed. The EncryptionStage resource exists only during that change, so the
// file's state record is stored under the ID of the permanent EncryptionConfig resource.
func (ap *Appliers) EncryptionStage(ctx context.Context, t *step.Task, s resource.EncryptionStage) (fact.Record, error) {
	record, err := ap.encryptionFile(ctx, t, s.EncryptionConfig)
	if err == nil {
		record.Unproven = !s.Read
		t.Machine.State.Put(s.EncryptionConfig.ID(), record)
	}
	return fact.Record{}, err
}

// encryptionFile writes the encryption configuration. If an API server is using the file,
// encryptionFile waits for the reload. It restores the previous file if the server does not load
// the new file.
func (ap *Appliers) encryptionFile(ctx context.Context, t *step.Task, c resource.EncryptionConfig) (fact.Record, error) {
	secrets := t.Authorities.EncryptionKey
	content, err := c.Keyring.Render(secrets)
	if err != nil {
		return fact.Record{}, err
	}
	before := t.Change.Evidence
	if c.Before != nil {
		if before, err = checkedDigest(ctx, t, c); err != nil {
			return fact.Record{}, err
		}
	}
	write := fleet.FileWrite{Label: t.Label, Path: c.Path, Content: content, Own: c.Own(), Before: before}
	if err := t.Machine.WriteFile(ctx, write); err != nil {
		return fact.Record{}, err
	}
	digest := resource.SHA256(content)
	record := c.Own().Record(map[string]string{c.Path: digest})
	if !c.Read {
		return record, nil
	}
	failure := ap.waitConfigLoaded(ctx, t, c.Path, digest)
	if failure == nil {
		return record, nil
	}
	if c.Before == nil || c.Before.Fits(c.Keyring) {
		return fact.Record{}, failure
	}
	if content, err = c.Before.Render(secrets); err == nil {
		write.Content, write.Before = content, digest
		err = t.Machine.WriteFile(context.WithoutCancel(ctx), write)
	}
	if err != nil {
		return fact.Record{}, errors.Join(failure, fmt.Errorf("the previous file could not be restored: %w", err))
	}
	return fact.Record{}, fmt.Errorf("%w; the previous file was restored", failure)
}

// checkedDigest returns the current digest of the encryption configuration file on the host. The
// file must contain either the previous or the desired keys. Otherwise it has changed since the
// plan, and checkedDigest returns ErrStale.
func checkedDigest(ctx context.Context, t *step.Task, c resource.EncryptionConfig) (string, error) {
	facts, _, err := t.Machine.Ask(ctx, c.Queries())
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
func (ap *Appliers) waitConfigLoaded(ctx context.Context, t *step.Task, path, digest string) error {
	facts, _, err := t.Machine.Ask(ctx, []fact.Query{{Kind: fact.KindFile, Name: path}})
	if err != nil {
		return err
	}
	file, err := facts.File(path)
	if err != nil {
		return err
	}
	t.Report("waiting for the API server to reload the file (it checks once a minute)")
	ctx, cancel := ap.Fleet.WithTimeout(ctx, readTimeout)
	defer cancel()
	for {
		err := ap.HasRead(ctx, t.Step.Host, digest, file.CTime)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s after %s (cluster.timeout_factor): %w", path, ap.Fleet.Scaled(readTimeout), err)
		case <-time.After(readInterval):
		}
	}
}
