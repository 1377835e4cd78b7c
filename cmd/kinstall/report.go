package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/kinstall/progress"
	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/ssh"
)

// These limits shorten the logs and lists in the text report. The JSON report is never shortened.
const (
	maxStderrLines = 20 // lines of a failed command's standard error
	maxLogLines    = 8  // log lines of a failing process
	maxListedSteps = 5
)

// printReport prints the result of an apply: success to standard output, failure to standard error.
func (a *app) printReport(c *cli.Context, file string, approved *approvedPlan, delta *plan.Delta, report *provision.Report) {
	paint := painter(a.Color(a.OutTerminal, c.Bool("no-color")))
	fmt.Fprint(a.Out, packagesText(report.Outdated)+servicesText(report.Services, c.Bool("verbose")))
	if report.Count(provision.Failed) == 0 && !report.Interrupted {
		fmt.Fprintln(a.Out, paint("1", reportTitle(c.Command.Name)+" complete: "+summarizeSteps(report)+"."))
		fmt.Fprint(a.Out, skippedHostsText(delta))
		if i := slices.IndexFunc(delta.Risks, func(p plan.Problem) bool { return p.Code == plan.CodeNetworkUnchecked }); i >= 0 {
			fmt.Fprintf(a.Out, "The pod network is unchecked: %s.\n", delta.Risks[i].Hint)
		}
		if delta.Plan.Inventory.Kubernetes() && c.Command.Name == "apply" && c.String("kubeconfig") == "" {
			fmt.Fprint(a.Out, kubeconfigAdvice(file, delta))
		}
		return
	}
	if a.OutTerminal {
		fmt.Fprintln(a.Out) // blank line after the live progress
	}
	printFailures(a.Err, painter(a.Color(a.ErrTerminal, c.Bool("no-color"))), delta.Redactor(), c.Command.Name, a.resumeCommand, report)
	if approved != nil {
		fmt.Fprintf(a.Err, "If you edit the inventory, the saved plan becomes stale. Create a new one with:\n%s\n", approved.planCommandLine())
	}
}

// reportTitle returns the first word of a command's report.
func reportTitle(command string) string {
	switch command {
	case "reset":
		return "Reset"
	case "reboot":
		return "Reboot"
	case "restore":
		return "Restore"
	}
	return "Apply"
}

// skippedHostsText returns a message that lists the skipped hosts, or "" if there are none.
func skippedHostsText(d *plan.Delta) string {
	hosts := d.Skipped()
	if len(hosts) == 0 {
		return ""
	}
	text := "Skipped: " + strings.Join(hosts, ", ")
	if n := len(d.Later); n > 0 {
		text += ", and " + english.Count(n, "dependent change")
	}
	if d.Plan.Reboots() {
		return text + ". Reboot with -limit when " + itOrThey(len(hosts)) + " reachable.\n"
	}
	if d.Plan.Dismantles() {
		return text + ". Reset again when " + itOrThey(len(hosts)) + " reachable.\n"
	}
	return text + ". Apply again when " + itOrThey(len(hosts)) + " reachable.\n"
}

func itOrThey(n int) string {
	if n == 1 {
		return "it is"
	}
	return "they are"
}

func painter(color bool) func(style, text string) string {
	return func(style, text string) string {
		if !color {
			return text
		}
		return "\x1b[" + style + "m" + text + "\x1b[0m"
	}
}

// summarizeSteps summarizes the finished steps: "212 created, 3 changed, 0 deleted, 1 restarted on 4
// hosts in 58.3 s".
func summarizeSteps(report *provision.Report) string {
	counts := map[resource.Action]int{}
	hosts, nonHosts := map[string]bool{}, map[string]bool{}
	mayReboot := false // the report does not say whether such a step has rebooted its host
	for _, r := range report.Results {
		if r.Kind != provision.Finished || r.Item.Change.Action == resource.Wait {
			continue
		}
		if counts[r.Item.Change.Action]++; r.Item.Change.Action == resource.Update && r.Item.Change.Restarts(r.Item.Step.Resource.ID()) {
			counts[resource.Restart]++
		}
		if reboot, ok := r.Item.Step.Resource.(resource.Reboot); ok && reboot.IfRequired {
			mayReboot = true
		}
		if host := r.Item.Step.Host; host != plan.Operator && host != plan.Cluster {
			hosts[host] = true
		} else {
			nonHosts[host] = true
		}
	}
	text := fmt.Sprintf("%d created, %d changed, %d deleted, %d restarted", counts[resource.Create],
		counts[resource.Update]+counts[resource.Replace], counts[resource.Delete], counts[resource.Restart]+counts[resource.Reload])
	if n := counts[resource.Verify]; n > 0 {
		text += fmt.Sprintf(", %d checked", n)
	}
	if n := counts[resource.Deferred]; n > 0 {
		text += fmt.Sprintf(", %d resolved during apply", n)
	}
	if mayReboot {
		text = "upgraded, and rebooted if required,"
	}
	location := "on " + english.Count(len(hosts), "host")
	switch {
	case len(hosts) > 0:
	case nonHosts[plan.Cluster]:
		location = "in the cluster"
	case nonHosts[plan.Operator]:
		location = "on your workstation"
	}
	return text + fmt.Sprintf(" %s in %.1f s", location, report.Elapsed.Seconds())
}

// printFailures prints each failed step with its cause and the steps that it blocked, and then how
// to continue.
func printFailures(w io.Writer, paint func(style, text string) string, hide func(string) string, command, resumeCommand string, report *provision.Report) {
	blocked, stopped := blockedSteps(report)
	for _, r := range report.Results {
		if r.Kind == provision.Failed {
			printFailure(w, paint, hide, r, rolledBackWith(report, r), blocked[r.Item.Step.ID()])
		}
	}
	title := reportTitle(command)
	if report.Interrupted {
		title += " interrupted"
	} else {
		title += " failed"
	}
	back := ""
	if n := report.Count(provision.RolledBack); n > 0 {
		back = fmt.Sprintf(" %d rolled back,", n)
	}
	fmt.Fprintln(w, paint("1", fmt.Sprintf("%s after %.1f s: %d of %s done, %d failed,%s %d not started.", title, report.Elapsed.Seconds(),
		report.Count(provision.Finished), english.Count(len(report.Results), "step"), report.Count(provision.Failed), back, report.Count(provision.Skipped))))
	if n := len(stopped); n > 0 && report.Interrupted {
		fmt.Fprintf(w, "%s not started because of the interruption.\n", pluralWithVerb(n, "step", "was", "were"))
	}
	switch {
	case resumeCommand != "":
		fmt.Fprintf(w, "Completed steps are kept. Fix the cause, then resume with:\n%s\n", resumeCommand)
	case onlyStale(report):
		fmt.Fprintln(w, "These hosts changed after the plan was made. Run the same command again to\nget a new plan.")
	case allRolledBack(report):
		fmt.Fprintln(w, "The failed change was rolled back, and the previous configuration is healthy.\nCompleted steps are kept. Fix the cause and run the same command again.")
	case report.Count(provision.Failed) > 0:
		fmt.Fprintln(w, "Completed steps are kept. Fix the cause, then run the same command to resume.")
	default:
		fmt.Fprintln(w, "Completed steps are kept. Run the same command again to resume.")
	}
}

// allRolledBack reports whether at least one step failed and every failed step was rolled back to a
// healthy version.
func allRolledBack(report *provision.Report) bool {
	for _, r := range report.Results {
		var back *provision.RolledBackError
		if r.Kind == provision.Failed && (!errors.As(r.Err, &back) || back.Unchecked != "") {
			return false
		}
	}
	return report.Count(provision.Failed) > 0
}

// rolledBackWith returns the steps that were rolled back together with a failed step.
func rolledBackWith(report *provision.Report, failed provision.Result) []plan.Item {
	var items []plan.Item
	for _, r := range report.Results {
		if r.Kind == provision.RolledBack && r.Turn == failed.Turn {
			items = append(items, r.Item)
		}
	}
	return items
}

func printFailure(w io.Writer, paint func(style, text string) string, hide func(string) string, r provision.Result, rolledBack, blocked []plan.Item) {
	id := r.Item.Step.Resource.ID()
	how, err := "failed", r.Err
	var back *provision.RolledBackError
	if errors.As(err, &back) {
		how, err = "failed and was rolled back", back.Cause
	}
	fmt.Fprintln(w, paint("31", "! "+render.Clean(fmt.Sprintf("%s: %s %s %s %s", location(r.Item.Step.Host), r.Item.Change.Action, id.Kind(), id.Name(), how))))
	field := func(name, value string) {
		for i, line := range strings.Split(strings.TrimRight(hide(value), "\n"), "\n") {
			if i > 0 {
				name = ""
			}
			fmt.Fprintln(w, strings.TrimRight(fmt.Sprintf("    %-13s%s", name, render.Clean(line)), " "))
		}
	}
	var ended *ssh.ExitError
	var process *provision.ProcessError
	switch {
	case errors.As(err, &ended) && !isStale(err):
		if denied := new(*provision.DeniedError); errors.As(err, denied) {
			field("cause", (*denied).Denial)
		}
		field("command", ended.Command)
		field("exit code", fmt.Sprint(ended.ExitCode))
		field("stderr", lastLines(hide(string(ended.Stderr)), maxStderrLines))
	case errors.As(err, &process):
		cause := process.Process.Name() + " " + process.Trouble
		if process.Process.Host != r.Item.Step.Host { // the process runs on another host than the step, so print the full error
			cause = progress.Cause(r.Item, err)
		}
		field("cause", cause)
		if process.Log != "" {
			complaints := fact.Complaints(strings.Split(process.Log, "\n"))
			field("log", lastLines(strings.Join(complaints, "\n"), maxLogLines))
		}
	case err != nil:
		field("cause", progress.Cause(r.Item, err))
	}
	if hint := exit.HintOf(r.Err); hint != "" {
		field("hint", hint)
	}
	if len(rolledBack) > 0 {
		field("rolled back", listSteps(rolledBack))
	}
	if len(blocked) > 0 {
		field("not started", listSteps(blocked))
	}
	fmt.Fprintln(w)
}

// location returns the display name of a host, the local machine or the cluster.
func location(host string) string {
	switch host {
	case plan.Operator:
		return "workstation"
	case plan.Cluster:
		return "cluster api"
	}
	return "host " + host
}

func lastLines(s string, most int) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	if n := len(lines); n > most {
		lines = append([]string{fmt.Sprintf("(%s omitted)", english.Count(n-most, "earlier line"))}, lines[n-most:]...)
	}
	if len(lines) == 1 && lines[0] == "" {
		return "(empty)"
	}
	return strings.Join(lines, "\n")
}

// listSteps lists the first few steps, one per line.
func listSteps(items []plan.Item) string {
	lines := []string{english.Count(len(items), "step") + ":"}
	for i, item := range items {
		if i == maxListedSteps {
			lines = append(lines, fmt.Sprintf("and %d more", len(items)-i))
			break
		}
		id := item.Step.Resource.ID()
		lines = append(lines, fmt.Sprintf("%s %s %s", strings.Trim(item.Step.Host, "()"), id.Kind(), id.Name()))
	}
	return strings.Join(lines, "\n")
}

// blockedSteps maps each failed step to the steps that it blocked. The second result lists the
// steps that were skipped for another reason, such as an interrupt.
func blockedSteps(report *provision.Report) (blocked map[plan.StepID][]plan.Item, stopped []plan.Item) {
	results := map[plan.StepID]provision.Result{}
	for _, r := range report.Results {
		results[r.Item.Step.ID()] = r
	}
	culprits := map[plan.StepID]map[plan.StepID]bool{}
	var find func(id plan.StepID) map[plan.StepID]bool
	find = func(id plan.StepID) map[plan.StepID]bool {
		if found, ok := culprits[id]; ok {
			return found
		}
		found := map[plan.StepID]bool{}
		culprits[id] = found
		for _, before := range results[id].Item.Step.After {
			switch r, ok := results[before]; {
			case !ok:
			case r.Kind == provision.Failed:
				found[before] = true
			case r.Kind == provision.RolledBack:
				found[r.Turn] = true
			case r.Kind == provision.Skipped:
				for culprit := range find(before) {
					found[culprit] = true
				}
			}
		}
		var stopped *provision.GroupStoppedError
		if errors.As(results[id].Err, &stopped) {
			found[stopped.By] = true
		}
		return found
	}
	blocked = map[plan.StepID][]plan.Item{}
	for _, r := range report.Results {
		if r.Kind != provision.Skipped {
			continue
		}
		found := find(r.Item.Step.ID())
		for culprit := range found {
			blocked[culprit] = append(blocked[culprit], r.Item)
		}
		if len(found) == 0 {
			stopped = append(stopped, r.Item)
		}
	}
	return blocked, stopped
}

// reportEvent is the last line of apply -json.
type reportEvent struct {
	Type        string         `json:"type"` // "report"
	Elapsed     float64        `json:"elapsed"`
	Finished    int            `json:"finished"`
	Failed      int            `json:"failed"`
	RolledBack  int            `json:"rolled_back"`
	Skipped     int            `json:"skipped"`
	Interrupted bool           `json:"interrupted"`
	Connections int            `json:"connections"`
	Execs       int            `json:"execs"`
	Failures    []failureEvent `json:"failures"`
	// LeftForLater lists the unreachable hosts that were skipped.
	LeftForLater []string       `json:"left_for_later"`
	Services     *servicesEvent `json:"services,omitempty"`

	Outdated []provision.OutdatedPackage `json:"outdated_packages,omitempty"`
}

// failureEvent is one failed step of a report.
type failureEvent struct {
	Host     string          `json:"host"`
	ID       resource.ID     `json:"id"`
	Action   resource.Action `json:"action"`
	Error    string          `json:"error"`
	Hint     string          `json:"hint,omitempty"`
	Command  string          `json:"command,omitempty"`
	ExitCode int             `json:"exit_code,omitempty"`
	Stderr   string          `json:"stderr,omitempty"`
	// RolledBack is true if the previous state was restored and is healthy.
	RolledBack bool          `json:"rolled_back"`
	Log        string        `json:"log,omitempty"` // log of the failing process
	Skipped    []plan.StepID `json:"skipped"`
}

func newReportEvent(delta *plan.Delta, report *provision.Report) reportEvent {
	event := reportEvent{
		Type: "report", Elapsed: progress.Seconds(report.Elapsed),
		Finished: report.Count(provision.Finished), Failed: report.Count(provision.Failed), RolledBack: report.Count(provision.RolledBack), Skipped: report.Count(provision.Skipped),
		Interrupted: report.Interrupted, Connections: report.Connections, Execs: report.Execs, Failures: []failureEvent{},
		LeftForLater: append([]string{}, delta.Skipped()...), Services: newServicesEvent(report.Services), Outdated: report.Outdated,
	}
	blocked, _ := blockedSteps(report)
	redactor := sync.OnceValue(delta.Redactor)
	for _, r := range report.Results {
		if r.Kind != provision.Failed {
			continue
		}
		id := r.Item.Step.ID()
		failure := failureEvent{Host: r.Item.Step.Host, ID: r.Item.Step.Resource.ID(), Action: r.Item.Change.Action, Hint: exit.HintOf(r.Err), Skipped: []plan.StepID{}}
		if r.Err != nil {
			failure.Error = r.Err.Error()
		}
		var ended *ssh.ExitError
		if errors.As(r.Err, &ended) {
			failure.Command, failure.ExitCode, failure.Stderr = ended.Command, ended.ExitCode, string(ended.Stderr)
		}
		var back *provision.RolledBackError
		failure.RolledBack = errors.As(r.Err, &back)
		var process *provision.ProcessError
		if errors.As(r.Err, &process) {
			failure.Log = process.Log
		}
		for _, item := range blocked[id] {
			failure.Skipped = append(failure.Skipped, item.Step.ID())
		}
		for _, text := range []*string{&failure.Error, &failure.Hint, &failure.Stderr, &failure.Log} {
			*text = redactor()(*text)
		}
		event.Failures = append(event.Failures, failure)
	}
	return event
}
