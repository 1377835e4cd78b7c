package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/archive"
)

// backedUpLab returns a harness with a backup of its cluster.
func backedUpLab(t *testing.T) *testHarness {
	t.Helper()
	th := newTestHarness(t)
	write(t, "lab.hcl", strings.Replace(labInventory, "ssh {", "pki {\n  dir = \"authorities\"\n}\n\nssh {", 1))
	if err := os.Mkdir("authorities", 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, "authorities/ca.key", "the key of everything")
	if code := th.run("backup", "lab.hcl", "-no-encryption", "-out", "lab.backup"); code != exit.OK {
		t.Fatal(th.err.String())
	}
	th.fleet.calls = nil
	return th
}

func TestRestoreAsksForTheName(t *testing.T) {
	th := backedUpLab(t)
	applied := 0
	th.fleet.apply = func(ctx context.Context, d *plan.Delta, notify func(provision.Event)) (*provision.Report, error) {
		applied++
		snapshot, err := th.restored()
		if err != nil {
			t.Error(err)
		} else if err := snapshot.Close(); err != nil {
			t.Error(err)
		}
		return succeed(ctx, d, notify)
	}
	if code := th.run("restore", "lab.hcl", "lab.backup", "-dry-run", "-yes"); code != exit.OK || applied != 0 || !strings.Contains(th.out.String(), "will be replaced") {
		t.Errorf("exit code %d with -dry-run: %s", code, th.err.String())
	}
	answer("yes\n")(th)
	if code := th.run("restore", "lab.hcl", "lab.backup"); code != exit.Failure || applied != 0 || !strings.Contains(th.err.String(), "not confirmed, nothing was changed") {
		t.Errorf("exit code %d after yes: %s", code, th.err.String())
	}
	answer("wuxia\n")(th)
	if code := th.run("restore", "lab.hcl", "lab.backup"); code != exit.OK || applied != 1 {
		t.Errorf("exit code %d: %s", code, th.err.String())
	}
	for _, want := range []string{"All data of the cluster wuxia will be replaced with lab.backup. It was taken 0 seconds ago.", "etcd will stop on shaolin, wudang, emei"} {
		if !strings.Contains(th.out.String(), want) {
			t.Errorf("it does not say %q: %s", want, th.out.String())
		}
	}
}

// A restore keeps a copy of etcd's previous data on the hosts. The -undo flag saves that copy as a
// backup file, and then restores the file.
func TestRestoreUndo(t *testing.T) {
	th := backedUpLab(t)
	const made, resumeCommand = "wuxia-20260314T092653Z.backup", "resume it with: kinstall restore lab.hcl wuxia-20260314T092653Z.backup"
	th.fleet.apply = func(context.Context, *plan.Delta, func(provision.Event)) (*provision.Report, error) {
		return &provision.Report{Interrupted: true}, provision.ErrInterrupted
	}
	answer("wuxia\n")(th)
	if code := th.run("restore", "lab.hcl", "-undo", "-no-encryption"); code != exit.Interrupted {
		t.Fatalf("exit code %d: %s", code, th.err.String())
	}
	if diff := cmp.Diff([]string{"snapshot before", "close"}, th.fleet.calls[:2]); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
	if want := "All data of the cluster wuxia will be replaced with " + made + ". It was taken 60 minutes ago."; !strings.Contains(th.out.String(), want) {
		t.Errorf("it does not say %q: %s", want, th.out.String())
	}
	// The message must suggest restoring the backup file to resume. It must not suggest -undo
	// again, because a second -undo could reverse the first one.
	if said := th.err.String(); !strings.Contains(said, resumeCommand) || strings.Contains(said, "Run the same command again") {
		t.Errorf("it does not say how to resume: %s", said)
	}
	a, err := archive.Open(made, nil)
	if err != nil || a.Seen != 4141 {
		t.Errorf("%+v, %v", a, err)
	}

	th.fleet.snapshotErr = errors.New("no etcd member has data from before a restore")
	if err := os.Remove(made); err != nil {
		t.Fatal(err)
	}
	if code := th.run("restore", "lab.hcl", "-undo", "-no-encryption", "-yes"); code != exit.Failure || !strings.Contains(th.err.String(), "has data from before a restore") {
		t.Errorf("exit code %d: %s", code, th.err.String())
	}
}

// The plan of a restore can be saved and reviewed, including its scripts. Saving changes nothing,
// and apply rejects the file.
func TestRestorePlan(t *testing.T) {
	th := backedUpLab(t)
	if code := th.run("restore", "lab.hcl", "lab.backup", "-out", "restore.plan"); code != exit.OK {
		t.Fatalf("exit code %d: %s", code, th.err.String())
	}
	if diff := cmp.Diff([]string{"observe shaolin,wudang,emei,huashan", "close"}, th.fleet.calls); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
	if want := "All data of the cluster wuxia will be replaced with lab.backup."; !strings.Contains(th.out.String(), want) {
		t.Errorf("it does not say %q: %s", want, th.out.String())
	}
	if code := th.run("explain", "restore.plan", "emei/unit:kinstall.service"); code != exit.OK || !strings.Contains(th.out.String(), "systemctl") {
		t.Errorf("exit code %d: %s%s", code, th.out.String(), th.err.String())
	}
	th.fleet.calls = nil
	if code := th.run("apply", "restore.plan"); code != exit.Failure || len(th.fleet.calls) > 0 || !strings.Contains(th.err.String(), "restore.plan is a restore plan") {
		t.Errorf("exit code %d after %v: %s", code, th.fleet.calls, th.err.String())
	}
	if code := th.run("restore", "lab.hcl", "lab.backup", "-out", "lab.hcl"); code != exit.Failure || !strings.Contains(th.err.String(), "so it was not overwritten") {
		t.Errorf("exit code %d over the inventory: %s", code, th.err.String())
	}
}

// The restore command rejects invalid arguments, an invalid inventory and an unusable backup.
func TestRestoreRefuses(t *testing.T) {
	th := backedUpLab(t)
	content, err := os.ReadFile("lab.backup")
	if err != nil {
		t.Fatal(err)
	}
	write(t, "half.backup", string(content[:len(content)/2]))
	write(t, "other.hcl", strings.Replace(labInventory, `cluster "wuxia"`, `cluster "other"`, 1))
	write(t, "mistake.hcl", labInventory+"\ncolour = \"blue\"\n")
	for _, test := range []struct {
		args []string
		says string
	}{
		{[]string{"mistake.hcl", "-from", "emei"}, "colour"}, // the inventory error is reported before the missing passphrase
		{[]string{"lab.hcl"}, "expected an inventory and a backup"},
		{[]string{"lab.hcl", "lab.backup", "-from", "emei"}, "expected an inventory and a backup"},
		{[]string{"lab.hcl", "lab.backup", "-undo"}, "expected an inventory and a backup"},
		{[]string{"lab.hcl", "-undo", "-from", "emei"}, "-undo and -from can't be used together"},
		{[]string{"lab.hcl", "half.backup"}, "half.backup is truncated\n"},
		{[]string{"lab.hcl", "lab.hcl"}, "lab.hcl is neither a backup nor an etcd snapshot"},
		{[]string{"other.hcl", "lab.backup"}, `lab.backup is a backup of the cluster "wuxia", and other.hcl describes "other"`},
	} {
		if code := th.run(append([]string{"restore", "-yes"}, test.args...)...); code != exit.Failure || !strings.Contains(th.err.String(), test.says) {
			t.Errorf("%v: exit code %d, %s", test.args, code, th.err.String())
		}
	}
}

func TestRestoreUnpacks(t *testing.T) {
	th := backedUpLab(t)
	if code := th.run("restore", "-unpack", "restored", "lab.backup"); code != exit.OK {
		t.Fatal(th.err.String())
	}
	for path, want := range map[string]string{"authorities/ca.key": "the key of everything", "lab.hcl": `cluster "wuxia"`} {
		if content, err := os.ReadFile(filepath.Join("restored/inventory", path)); err != nil || !strings.Contains(string(content), want) {
			t.Errorf("%s: %v, %s", path, err, content)
		}
	}
	if code := th.run("restore", "-unpack", "restored", "lab.backup"); code != exit.Failure {
		t.Error("it writes into a directory that is there")
	}
}

// A second restore would discard the user's fix, and replace the data that -undo returns to.
func TestRestoreContinuesWithApply(t *testing.T) {
	th := backedUpLab(t)
	th.fleet.apply = func(context.Context, *plan.Delta, func(provision.Event)) (*provision.Report, error) {
		ended := plan.Item{Step: &plan.Step{Host: plan.Cluster, Resource: resource.RestoredObjects{}}, Change: &resource.Change{Action: resource.Update}}
		return &provision.Report{Interrupted: true, Results: []provision.Result{{Kind: provision.Finished, Item: ended}}}, provision.ErrInterrupted
	}
	th.run("restore", "-yes", "lab.hcl", "lab.backup")
	if said := th.err.String(); !strings.Contains(said, "resume with:\nkinstall apply lab.hcl\n") || !strings.Contains(said, "access rules") {
		t.Errorf("it does not say how to continue: %s", said)
	}
}

func TestRestoreSaysThatItIsUnfinished(t *testing.T) {
	th := backedUpLab(t)
	for kind, want := range map[provision.EventKind]bool{provision.Finished: true, provision.Failed: false, provision.Skipped: false} {
		th.fleet.apply = func(context.Context, *plan.Delta, func(provision.Event)) (*provision.Report, error) {
			member := plan.Item{Step: &plan.Step{Host: "shaolin", Resource: resource.EtcdRestore{}}, Change: &resource.Change{Action: resource.Replace}}
			return &provision.Report{Interrupted: true, Results: []provision.Result{{Kind: kind, Item: member, Err: provision.ErrInterrupted}}}, provision.ErrInterrupted
		}
		th.err.Reset()
		th.run("restore", "-yes", "lab.hcl", "lab.backup")
		if said := th.err.String(); strings.Contains(said, "removed since the backup") != want || !strings.Contains(said, "Restore interrupted") {
			t.Errorf("%v: %s", kind, said)
		}
	}
}
