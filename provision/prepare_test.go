package provision

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// wantUntouched checks that apply failed with a local error before it ran anything on a host.
func wantUntouched(t *testing.T, f *testFleet, e *Executor, delta *plan.Delta, parts ...string) error {
	t.Helper()
	before := map[string]int{}
	for name, h := range f.hosts {
		before[name] = len(h.ran())
	}
	report, err := e.Apply(t.Context(), delta)
	var refused *LocalError
	if !errors.As(err, &refused) || report != nil {
		t.Fatalf("Apply: %v, report %v", err, report)
	}
	for _, part := range append(parts, "nothing was changed") {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("the error lacks %q: %v", part, err)
		}
	}
	for name, h := range f.hosts {
		if n := len(h.ran()); n != before[name] {
			t.Errorf("%s was asked to run %d scripts", name, n-before[name])
		}
	}
	return err
}

func TestApplyChecksWriteAccessFirst(t *testing.T) {
	t.Parallel()
	// Even root can't create files in this directory.
	const readOnly = "/proc/self"
	for name, r := range map[string]resource.Resource{
		"lock file":       resource.LockFile{Path: readOnly + "/lab.lock.hcl", After: []byte("new")},
		"CAs":             resource.Authority{Name: plan.AuthorityEtcd},
		"encryption keys": resource.EncryptionKey{Name: "2026-11"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "shaolin")
			f.inventory.PKI.Dir = readOnly + "/pki/etcd"
			f.step(plan.Operator, r)
			f.step("shaolin", named("a"))
			wantUntouched(t, f, f.executor(), f.everything(t), "the "+name, readOnly)
		})
	}
}

// checkWritableDir leaves nothing behind and creates no directory.
func TestCheckWritableDir(t *testing.T) {
	dir := t.TempDir()
	if err := checkWritableDir(filepath.Join(dir, "a", "b")); err != nil {
		t.Error(err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) > 0 {
		t.Errorf("left behind: %v, %v", entries, err)
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := checkWritableDir(file); err == nil {
		t.Error("a file is no directory to write to")
	}
}

// If release files can't be downloaded, the apply fails before its first step, and the error names
// each of these files.
func TestApplyFetchesFirst(t *testing.T) {
	t.Parallel()
	releases := &localReleases{files: map[string]string{}}
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang")
	here := releases.release(t, "example.org/here", []byte("HERE"))
	digest := strings.Repeat("0", 64)
	f.step("wudang", named("a"))
	for _, host := range []string{"shaolin", "wudang"} {
		f.step(host, resource.Artifact{Name: "here", Location: "example.org/here", SHA256: here, Members: []resource.Member{{To: "/test/here"}}})
		f.step(host, resource.Artifact{Name: "lost", Location: "example.org/lost", SHA256: digest, Members: []resource.Member{{To: "/test/lost"}}})
		f.step(host, resource.Image{Reference: "example.org/gone:1", Location: "example.org/gone.tar", SHA256: digest})
	}
	delta := f.everything(t)
	wantUntouched(t, f, f.withReleases(releases), delta, "example.org/lost: not found", "example.org/gone.tar: not found")
	for _, item := range delta.Items {
		if item.Step.Host == plan.Operator {
			t.Errorf("%s is no longer a host's", item.Step.ID())
		}
	}
	slices.Sort(releases.fetched)
	if got, want := strings.Join(releases.fetched, " "), "example.org/gone.tar example.org/here example.org/lost"; got != want {
		t.Errorf("fetched %s, want %s", got, want)
	}
}

// Hosts with too little disk space are reported before anything is uploaded.
func TestApplyChecksDiskSpace(t *testing.T) {
	t.Parallel()
	releases := &localReleases{files: map[string]string{}}
	f := newFleet(t, fleet.Options{}, "shaolin", "wudang", "emei", "huashan")
	big := releases.release(t, "example.org/big", make([]byte, 3<<20))
	for _, host := range []string{"shaolin", "wudang", "emei", "huashan"} {
		f.step(host, resource.Artifact{Name: "big", Location: "example.org/big", SHA256: big, Members: []resource.Member{{To: "/test/big"}}})
	}
	delta := f.everything(t)
	const much = 1 << 40
	for host, free := range map[string]map[string]int64{
		"shaolin": {"/": much, "/var/lib": 1 << 30, "/var/tmp": 1 << 30},
		"wudang":  {"/": much, "/var/lib": 5 << 20, "/var/tmp": much},
		"emei":    {"/": much, "/var/lib": much, "/var/tmp": 5 << 20},
		"huashan": {"/": 5 << 20},
	} {
		delta.Observed.Hosts[host] = plan.Observation{Facts: fact.NewSet(fact.Host{DiskFree: free})}
	}
	err := wantUntouched(t, f, f.withReleases(releases), delta,
		"wudang: /var/lib has 5 MiB free, and 9 MiB are needed for binaries and images",
		"emei: /var/tmp has 5 MiB free, and 6 MiB are needed for uploads", "huashan: /var/lib has 5 MiB free")
	if strings.Contains(err.Error(), "shaolin") {
		t.Errorf("shaolin has enough disk space: %v", err)
	}
	f.inventory.Artifacts.MirrorHosts = []string{"emei"}
	wantUntouched(t, f, f.withReleases(releases), delta, "emei: /var/tmp has 5 MiB free, and 9 MiB are needed for uploads")
}

// A cancellation during a fetch is reported as an interrupt, not as a failure.
func TestApplyInterruptedWhileFetching(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	s := fakes(f)
	f.step("shaolin", named("a"))
	f.step("shaolin", resource.Artifact{Name: "etcd", Location: "example.org/etcd", SHA256: strings.Repeat("0", 64), Members: []resource.Member{{To: "/test/etcd"}}})
	ctx, cancel := context.WithCancel(t.Context())
	e := f.executor()
	e.Releases = interruptedReleases(cancel)
	report, err := e.Apply(ctx, f.everything(t))
	if !errors.Is(err, ErrInterrupted) || report.Count(Skipped) != 2 || len(s.begun()) > 0 {
		t.Errorf("Apply: %v, %+v", err, report)
	}
}

// interruptedReleases is a Releases that is interrupted during a fetch.
type interruptedReleases func()

func (interruptedReleases) URL(string) string { return "" }

func (c interruptedReleases) Fetch(ctx context.Context, _, _ string, progress func(done, total int64)) (string, error) {
	progress(1, 100)
	c()
	return "", ctx.Err()
}

// If the inventory's lock file (lab.lock.hcl) has changed since the plan, the apply changes no
// host.
func TestNoChangesWithoutTheLockFile(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	s := fakes(f)
	path := filepath.Join(t.TempDir(), "lab.lock.hcl")
	if err := os.WriteFile(path, []byte("somebody else's"), 0o600); err != nil {
		t.Fatal(err)
	}
	lock := f.step(plan.Operator, resource.LockFile{Path: path, Before: []byte("as planned"), After: []byte("new")})
	a := f.step("shaolin", named("a"))
	b := f.step("shaolin", named("b"), a)
	report, err := f.executor().Apply(t.Context(), f.everything(t))
	got := outcomes(report)
	if !errors.Is(err, fleet.ErrStale) || got[lock] != Failed || got[a] != Skipped || got[b] != Skipped || len(s.begun()) > 0 {
		t.Errorf("Apply: %v, %v, ran %v", err, got, s.begun())
	}
}

// silentSigner is an Authorities whose external signer does not answer.
type silentSigner struct{ fleet.Authorities }

func (silentSigner) Exists(string) bool { return true }

func (silentSigner) ClientTLS(ca, _ string, _ []string, _ time.Duration) (*tls.Config, error) {
	return nil, fmt.Errorf("the signer of %s gave no answer", ca)
}

// A broken signer is detected before any host is changed.
func TestApplyChecksSignersFirst(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	f.step("shaolin", named("a"))
	f.inventory.PKI.Signers = []*inventory.Signer{{Kind: inventory.SignerCommand, Authorities: []string{plan.AuthorityEtcd}}}
	e := f.executor()
	e.Fleet.Authorities = silentSigner{e.Fleet.Authorities}
	err := wantUntouched(t, f, e, f.everything(t), "the signer of etcd gave no answer")
	if strings.Contains(err.Error(), "kubernetes") {
		t.Errorf("a CA without an external signer was queried: %v", err)
	}
}

func (interruptedReleases) Packages(context.Context, string) (string, error) { return "", nil }
