package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/ssh"
)

// TestNoCanaryInAnyOutput plants secrets in both sides of a file, in a script, in errors and in
// logs. Package provision does the same for Kubernetes objects.
func TestNoCanaryInAnyOutput(t *testing.T) {
	for seed := range uint64(8) {
		source, th := redact.Canaries{IntN: rand.New(rand.NewPCG(seed, 0)).IntN}, newTestHarness(t)
		quoted := source.Value() // a daemon quotes this value without its name
		file := resource.File{Path: "/etc/app.conf", Content: source.File() + "token = " + quoted + "\n"}
		command := resource.Command{Name: "login", Script: source.File()}
		old, unreachable := source.File(), errors.New(source.Line())
		th.edit = func(p *plan.Plan) {
			p.Steps = append(p.Steps, plan.Step{Host: "emei", Resource: file}, plan.Step{Host: "emei", Resource: command})
			th.fleet.observed.Hosts["emei"].Facts.Put(fact.Key{Kind: fact.KindFile, Name: file.Path},
				fact.File{Exists: true, Type: "file", Mode: 0o644, Owner: "root", Group: "root", SHA256: resource.SHA256([]byte(old)), HasContent: true, Content: []byte(old)})
			th.fleet.observed.ClusterErr = unreachable
		}
		th.fleet.apply = func(_ context.Context, d *plan.Delta, _ func(provision.Event)) (*provision.Report, error) {
			report, output := &provision.Report{}, fmt.Sprintf("error: %s\nerror: rejected %q\n", source.Line(), quoted)
			for i, err := range []error{errors.New(output), &ssh.ExitError{ExitCode: 1, Stderr: []byte(output)}, &provision.ProcessError{Log: output}} {
				report.Results = append(report.Results, provision.Result{Item: d.Items[i], Kind: provision.Failed, Err: err})
			}
			return report, &provision.FailedError{Failed: 3, First: errors.New(source.Line())}
		}
		commands := []string{"plan lab.hcl -out saved", "apply -yes -verbose lab.hcl", "apply -yes -json lab.hcl", "status lab.hcl", "status -json lab.hcl", "graph saved"}
		for _, format := range render.FormatNames() {
			commands = append(commands, "show saved -verbose -format "+format)
		}
		for _, step := range []resource.ID{file.ID(), command.ID()} {
			commands = append(commands, "explain -verbose lab.hcl emei/"+string(step), "explain -json saved emei/"+string(step))
		}
		for _, line := range commands {
			th.run(strings.Fields(line)...)
			saved, err := os.ReadFile("saved")
			if shown := th.out.String() + th.err.String(); th.out.String() == "" || err != nil || redact.HasCanary(shown+string(saved)) {
				t.Fatalf("seed %d: kinstall %s: %v\n%s\n%s", seed, line, err, shown, saved)
			}
		}

		write(t, "lab.hcl", labInventory+fmt.Sprintf("etcd {\n  args = { %q = %q, v = [] }\n}\n", source.Name(), source.Value()))
		if code := th.run("validate", "lab.hcl"); code != exit.Failure || redact.HasCanary(th.err.String()) {
			t.Fatalf("seed %d: exit code %d:\n%s", seed, code, th.err.String())
		}
	}
}
