package provision

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// These patterns match parts of the script that runs a batch of steps. joinedStep matches the shell
// function of each step. joinedMark captures the marker string with which the script reports each
// step's result.
var (
	joinedStep = regexp.MustCompile(`(?m)^step\d+\(\) \{$`)
	joinedMark = regexp.MustCompile(`echo "(kinstall_\w+) \$1"`)
)

const awkward = "it's $HOME `x` \\c \\0101 %s \x81\x88\xff1 …\\\n"

// Files that are ready at the same time are written by one script. If one file fails, its step
// reports the error and the other files are still written.
func TestBatchedStepsShareScripts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	dir := t.TempDir()
	own := resource.Ownership{Mode: 0o640, Owner: "root", Group: "root"}
	const files = 20
	for i := range files {
		f.step("shaolin", resource.File{Path: filepath.Join(dir, fmt.Sprint(i)), Ownership: own, Content: strings.Repeat(awkward, i)})
	}
	if err := os.WriteFile(filepath.Join(dir, "in-the-way"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.step("shaolin", resource.File{Path: filepath.Join(dir, "in-the-way", "x"), Ownership: own, Content: "x"})
	report, err := f.executor().Apply(t.Context(), f.everything(t))
	var exit *ssh.ExitError
	if !errors.As(err, &exit) || !strings.Contains(string(exit.Stderr), "in-the-way") || strings.Contains(string(exit.Stderr), "kinstall_") {
		t.Errorf("Apply = %v", err)
	}
	if report.Count(Finished) != files || report.Count(Failed) != 1 {
		t.Errorf("%d steps finished, %d failed", report.Count(Finished), report.Count(Failed))
	}
	for i := range files {
		if got, err := os.ReadFile(filepath.Join(dir, fmt.Sprint(i))); err != nil || string(got) != strings.Repeat(awkward, i) {
			t.Errorf("file %d: %q, %v", i, got, err)
		}
	}
	if report.Execs > files/2 {
		t.Errorf("%d scripts for %d files", report.Execs, files)
	}
}

// A step in a batch fails if the batch's script prints no result for that step.
func TestBatchedStepsWithoutAResult(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	joined := 0
	f.hosts["shaolin"].answer = func(script string, _, _ io.Writer) (int, bool) {
		joined += len(joinedStep.FindAllString(script, -1))
		return 0, true
	}
	for i := range 20 {
		f.step("shaolin", resource.File{Path: fmt.Sprint("/test/", i), Content: "x\n"})
	}
	report, err := f.executor().Apply(t.Context(), f.everything(t))
	if joined == 0 || err == nil || report.Count(Failed) != joined {
		t.Errorf("%d steps went together, %d failed: %v", joined, report.Count(Failed), err)
	}
}

// If the script of a batch is killed, the steps that it has not finished fail. Their errors say how
// the script ended.
func TestBatchedStepsThatAreKilled(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	killed := 0
	f.hosts["shaolin"].answer = func(script string, stdout, _ io.Writer) (int, bool) {
		mark := joinedMark.FindStringSubmatch(script)
		if mark == nil {
			return 0, true
		}
		killed += len(joinedStep.FindAllString(script, -1)) - 1
		fmt.Fprintf(stdout, "%s 0\n", mark[1])
		return 137, true
	}
	for i := range 20 {
		f.step("shaolin", resource.File{Path: fmt.Sprint("/test/", i), Content: "x\n"})
	}
	report, _ := f.executor().Apply(t.Context(), f.everything(t))
	if killed == 0 || report.Count(Failed) != killed {
		t.Errorf("%d steps were not reached, %d failed", killed, report.Count(Failed))
	}
	for _, r := range report.Results {
		var exit *ssh.ExitError
		if r.Kind == Failed && (!errors.As(r.Err, &exit) || exit.ExitCode != 137) {
			t.Errorf("%v", r.Err)
		}
	}
}

// Services that are ready to start share one script, which runs after the host's files are written.
// Each service has its own result, and each started service is recorded.
func TestBinariesShareAScript(t *testing.T) {
	t.Parallel()
	for _, broken := range []string{"none", "b.service"} {
		f := newFleet(t, fleet.Options{}, "shaolin")
		h, file := f.hosts["shaolin"], filepath.Join(t.TempDir(), "config")
		h.program(t, "journalctl", "")
		h.program(t, "systemctl", `[ "$1" = restart ] || exit 0
[ -e `+file+` ] || exit 9
if [ "$3" = `+broken+` ]; then echo "$3 is broken" >&2; exit 1; fi`)
		units := []string{"a.service", "b.service", "c.service"}
		for _, name := range units {
			f.step("shaolin", resource.Unit{Name: name, Inputs: []resource.Input{resource.File{Path: file, Content: "x"}}})
		}
		f.step("shaolin", resource.File{Path: file, Content: "x"})
		scripts := 0
		h.answer = func(script string, _, _ io.Writer) (int, bool) {
			if strings.Contains(script, "systemctl enable") {
				scripts++
			}
			return 0, false
		}
		report, err := f.executor().Apply(t.Context(), f.everything(t))
		if (err == nil) != (broken == "none") || err != nil && (report.Count(Failed) != 1 || !strings.Contains(err.Error(), "b.service is broken")) {
			t.Errorf("%s is broken: %d steps failed: %v", broken, report.Count(Failed), err)
		}
		if scripts != 1 {
			t.Errorf("%d scripts started programs", scripts)
		}
		state, err := os.ReadFile(h.path(fact.StatePath))
		for _, name := range units {
			if strings.Contains(string(state), name) == (name == broken) {
				t.Errorf("%s is broken, and of %s the state says: %s, %v", broken, name, state, err)
			}
		}
	}
}

// A hanging service does not affect the services that the same script started earlier.
func TestProgramHangsInABatch(t *testing.T) {
	t.Parallel()
	needLab(t)
	f := newFleet(t, fleet.Options{Deadlines: fleet.Deadlines{Step: 5 * time.Second}}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "systemctl", `[ "$*" != "restart -- b.service" ] || exec sleep 600`)
	inputs := []resource.Input{resource.File{Path: "/config", Content: "x"}}
	a, b := f.step("shaolin", resource.Unit{Name: "a.service", Inputs: inputs}), f.step("shaolin", resource.Unit{Name: "b.service", Inputs: inputs})
	report, err := f.executor().Apply(t.Context(), f.everything(t))
	if got := outcomes(report); got[a] != Finished || got[b] != Failed || !strings.Contains(err.Error(), "shaolin: create unit:b.service: timed out after") {
		t.Errorf("%v: %v", got, err)
	}
	if state := h.stateFile(t).Resources; state["unit:a.service"] == nil || state["unit:b.service"] != nil {
		t.Errorf("the state has %v", state)
	}
}

// If one file is too large to upload, the other files in the same batch are still uploaded.
func TestUploadFailsInABatch(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	f.hosts["shaolin"].NoSFTP(true)
	f.hosts["shaolin"].answer = func(script string, _, _ io.Writer) (int, bool) {
		return 1, strings.Contains(script, "receive()") && strings.Contains(script, "-huge'")
	}
	releases, steps := &localReleases{files: map[string]string{}}, map[string]plan.StepID{}
	for _, name := range []string{"small", "huge"} {
		steps[name] = f.step("shaolin", resource.Artifact{
			Name: name, Location: name, SHA256: releases.release(t, name, []byte(name)), Members: []resource.Member{{To: filepath.Join(t.TempDir(), name)}},
		})
	}
	report, err := f.withReleases(releases).Apply(t.Context(), f.everything(t))
	if got := outcomes(report); got[steps["small"]] != Finished || got[steps["huge"]] != Failed {
		t.Errorf("%v: %v", got, err)
	}
}
