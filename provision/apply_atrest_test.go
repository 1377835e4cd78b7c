package provision

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
)

func (c *fakeChecks) HasRead(_ context.Context, host, digest string, _ time.Time) error {
	c.note("read on " + host)
	if c.reads == nil {
		return nil
	}
	return c.reads(digest)
}

// encryptionFile is a path that the test host remaps into its own directory.
const encryptionFile = "/etc/kubernetes/encryption/config.yaml"

// withStorageKeys returns a fleet with one host and two local encryption keys.
func withStorageKeys(t *testing.T) (f *testFleet, path string) {
	t.Helper()
	f = newFleet(t, fleet.Options{}, "shaolin")
	path = f.hosts["shaolin"].path(encryptionFile)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"old", "new"} {
		if err := f.authorities.CreateEncryptionKey(name, []byte(strings.Repeat(name[:1], 32))); err != nil {
			t.Fatal(err)
		}
	}
	return f, path
}

func ring(names ...string) resource.Keyring {
	r := resource.Keyring{}
	for _, name := range names {
		r["secrets"] = append(r["secrets"], resource.StorageKey{Provider: "secretbox", Name: name, Fingerprint: resource.Fingerprint([]byte(strings.Repeat(name[:1], 32)))})
	}
	return r
}

// applyWith applies all steps of the fleet with the given fake health checks. It fails the test if
// any step has nothing to change.
func (f *testFleet) applyWith(t *testing.T, checks *fakeChecks) error {
	t.Helper()
	delta := f.survey(t)
	for i := range delta.Items {
		if delta.Items[i].Change.Action == resource.NoOp {
			t.Fatalf("nothing to do for %s", delta.Items[i].Step.ID())
		}
	}
	e := f.executor()
	e.checks = checks
	_, err := e.Apply(t.Context(), delta)
	return err
}

// The encryption configuration file is readable only by root. The host's state file records it once
// the API server has loaded it. The encryption keys appear only in the configuration file.
func TestEncryptionFileIsRead(t *testing.T) {
	f, path := withStorageKeys(t)
	h := f.hosts["shaolin"]
	config := resource.EncryptionConfig{Path: encryptionFile, Keyring: ring("old"), Read: true}
	f.step("shaolin", config)
	checks := &fakeChecks{}
	if err := f.applyWith(t, checks); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"read on shaolin"}, checks.asked); diff != "" {
		t.Errorf("asked (-want +got):\n%s", diff)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	const secret = "b29vb29vb29vb29vb29v" // the base64 encoding of a key that repeats "o" starts like this
	if text := h.read(t, path); !strings.Contains(text, secret) || !strings.Contains(text, "name: old") {
		t.Errorf("the file:\n%s", text)
	}
	f.reconnect(t, fleet.Options{})
	if found := changes(f.survey(t)); len(found) > 0 {
		t.Errorf("a second plan changes %v", found)
	}
	for _, script := range h.ran() {
		if strings.Contains(script, secret) {
			t.Error("a script holds the key")
		}
	}
	if strings.Contains(h.printed(), secret) || strings.Contains(h.read(t, h.path("/var/lib/kinstall/state.json")), secret) {
		t.Error("the key was printed, or is stored in the state")
	}
}

// During a key rotation, the state file records each intermediate version of the encryption
// configuration under the ID of the final configuration. If the API server does not load an
// intermediate version, the previous file is restored.
func TestEncryptionStageIsRolledBack(t *testing.T) {
	f, path := withStorageKeys(t)
	h := f.hosts["shaolin"]
	f.step("shaolin", resource.EncryptionConfig{Path: encryptionFile, Keyring: ring("old"), Read: true})
	if err := f.applyWith(t, &fakeChecks{}); err != nil {
		t.Fatal(err)
	}
	before := h.read(t, path)
	stage := resource.EncryptionStage{EncryptionConfig: resource.EncryptionConfig{Path: encryptionFile, Keyring: ring("old", "new"), Before: ring("old"), Read: true}, Stage: "read"}
	// This resource is never applied. It only makes a later plan read the file from the host.
	shown := resource.EncryptionConfig{Path: encryptionFile, Keyring: ring("new")}

	f.reconnect(t, fleet.Options{})
	f.steps = nil
	f.step("shaolin", stage)
	ctx, cancel := context.WithCancelCause(t.Context())
	delta := f.survey(t)
	e := f.executor()
	e.checks = &fakeChecks{reads: func(string) error {
		cancel(context.DeadlineExceeded) // stop polling
		return cluster.ErrNotRead
	}}
	e.connect(delta)
	task := e.unconnectedTask(delta.Items[0])
	task.Machine = f.Machines["shaolin"]
	if _, err := e.parts.daemons.EncryptionStage(ctx, task.Task, stage); !errors.Is(err, cluster.ErrNotRead) || !strings.Contains(err.Error(), "the previous file was restored") {
		t.Errorf("%v", err)
	}
	if after := h.read(t, path); after != before {
		t.Errorf("the file is another one:\n%s", after)
	}

	both := ring("old", "new")
	f.steps = nil
	f.step("shaolin", resource.EncryptionConfig{Path: encryptionFile, Keyring: both, Before: both, Read: true}, f.step("shaolin", stage))
	if err := f.applyWith(t, &fakeChecks{}); err != nil {
		t.Fatal(err)
	}
	if text := h.read(t, path); !strings.Contains(text, "name: new") {
		t.Errorf("the file:\n%s", text)
	}
	f.reconnect(t, fleet.Options{})
	f.steps = nil
	f.step("shaolin", shown)
	facts := f.survey(t).Observed.Facts("shaolin")
	found, _, seen, err := resource.FoundKeyring(facts, encryptionFile)
	if err != nil || !seen || !found.Equal(ring("old", "new")) {
		t.Errorf("found %v, seen %v, %v", found, seen, err)
	}

	// A file that someone else has changed is not overwritten.
	stage.Keyring, stage.Before, stage.Stage = ring("new", "old"), ring("new"), "write"
	f.steps = nil
	f.step("shaolin", stage)
	if err := f.applyWith(t, &fakeChecks{}); !errors.Is(err, fleet.ErrStale) {
		t.Errorf("from keys that are not there: %v", err)
	}
}

// The encryption configuration is not written if a local key has a different fingerprint than the
// plan expects.
func TestEncryptionKeyMismatch(t *testing.T) {
	f, path := withStorageKeys(t)
	other := ring("old")
	other["secrets"][0].Fingerprint = "another"
	f.step("shaolin", resource.EncryptionConfig{Path: encryptionFile, Keyring: other})
	if err := f.applyWith(t, &fakeChecks{}); err == nil || !strings.Contains(err.Error(), "secretbox key old has changed since the plan was made") {
		t.Errorf("%v", err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file is there: %v", err)
	}
}

// Keys are created only once.
func TestEncryptionKeyIsCreated(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	f.step(plan.Operator, resource.EncryptionKey{Name: "new"})
	f.step(plan.Operator, resource.EncryptionKey{Name: "given", Given: []byte("0123456789abcdef")})
	f.mustApply(t, f.survey(t))
	keys := f.authorities.EncryptionKeys()
	if keys["new"].Length != 32 || keys["given"].Fingerprint != resource.Fingerprint([]byte("0123456789abcdef")) {
		t.Errorf("%+v", keys)
	}
}
