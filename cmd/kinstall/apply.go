package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/kinstall/progress"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/fleet"
)

func (a *app) applyCommand() *cli.Command {
	return &cli.Command{
		Name: "apply", ArgsUsage: "[FILE]",
		Usage: "install or update the cluster to match the inventory",
		Description: `
Show the plan, ask for confirmation, and make exactly the changes in the plan.
A first installation prints a summary; add -verbose to see every step.
A failed step stops only the steps that depend on it. Ctrl-C ends any wait, and
stops when the steps that run on hosts have finished. To resume, apply again.

Only one apply can run at a time. It locks the hosts that it changes, and all
control-plane nodes and etcd members, even with -limit. If some of those are
unreachable, it must lock a majority of them.

FILE can also be a plan from 'kinstall plan -out', which is applied without
confirmation. If that plan is stale, apply changes nothing and exits with
code 3.

Some changes can make a host unreachable: routes, firewall rules, kernel
parameters, the hostname and the pod network's daemons. The plan marks them with
"(auto-rollback)". The host rolls back such a change unless kinstall can open a
new connection to it.`,
		UsageText: `
  kinstall apply lab.hcl
  kinstall apply lab.hcl -yes                   skip the confirmation
  kinstall apply lab.plan                       apply a saved plan
  kinstall apply lab.hcl -limit huashan         change only this host
  kinstall apply lab.hcl -skip-unreachable      skip hosts that are down
  kinstall apply lab.hcl -forget huashan        remove a permanently lost host
  kinstall apply lab.hcl -lock-timeout 10m      wait for another apply to finish
  kinstall apply lab.hcl -yes -json > log.json  log one JSON event per line`,
		Flags:  joined(applyFlags(), []cli.Flag{kubeconfigFlag()}, hostFlags(), secretFlags(), outputFlags(), inventoryFlags()),
		Action: a.apply,
	}
}

// shortestConfirmTimeout is the minimum -confirm-timeout. A busy host may need this long to accept
// an SSH connection.
const shortestConfirmTimeout = 5 * time.Second

func (a *app) apply(c *cli.Context) error {
	approved, err := openPlan(c)
	if err != nil {
		return err
	}
	if !c.Bool("yes") && approved == nil {
		if c.Bool("json") {
			return exit.Usage("add -yes", "kinstall apply: -json cannot prompt for confirmation")
		}
		// The prompt needs a terminal. Don't report a missing terminal if the inventory file is
		// missing too, because the inventory loader's error is more useful.
		if _, missing := os.Stat(c.Args().First()); missing == nil && !a.InTerminal {
			return exit.Usage("add -yes to apply without confirmation, or run `kinstall plan` to review the changes first", "kinstall apply: there is no terminal for the confirmation prompt")
		}
	}
	if timeout := c.Duration("confirm-timeout"); timeout < shortestConfirmTimeout {
		return exit.Usage(fmt.Sprintf("set it to at least %s, for example -confirm-timeout 1m30s", shortestConfirmTimeout),
			"kinstall apply: -confirm-timeout %s is too short to reconnect to a host", timeout)
	}
	r, err := requestOf(c)
	if err != nil {
		return err
	}
	if approved != nil {
		r = approved.request(r)
	}
	file := r.File
	s, err := a.survey(c, r, "kinstall apply")
	if err != nil {
		return err
	}
	defer s.close()
	if err := checkKubeconfigFlag(c, s.Delta.Plan.Inventory); err != nil {
		return err
	}
	if err := a.showBeforeApply(c, approved, s); err != nil {
		return err
	}
	if err := blockingError(approved, s.Delta); err != nil {
		return err
	}
	if s.Delta.Summary().Changes() == 0 {
		// Run Apply although there are no changes. Apply adds the resources that are already up to
		// date to each host's state file, which marks them as managed by kinstall.
		report, err := s.Fleet.Apply(c.Context, s.Delta, func(provision.Event) {})
		if err == nil && c.Bool("json") {
			err = a.event(newReportEvent(s.Delta, report))
		} else if err == nil {
			err = a.print(skippedHostsText(s.Delta))
		}
		if err == nil {
			err = a.saveKubeconfig(c, s)
		}
		return cmp.Or(err, applyExit(s.Delta))
	}
	if err := a.authorize(c, s.Delta, c.Bool("yes") || approved != nil, "\nApply these changes? Only 'yes' is accepted: ", "yes"); err != nil {
		return err
	}
	report, err := a.executePlan(c, s)
	if err = a.reportResult(c, file, approved, s.Delta, report, err); err == nil {
		err = a.saveKubeconfig(c, s)
	}
	return cmp.Or(err, applyExit(s.Delta))
}

// showBeforeApply prints the changes that apply is about to make. If the user passed a saved plan,
// it checks instead that the changes still match the saved plan.
func (a *app) showBeforeApply(c *cli.Context, approved *approvedPlan, s *survey) error {
	doc := render.NewDocument(s.Delta)
	s.brief = isBrief(c, doc)
	format, err := formatOf(c)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		if err := a.event(planEvent{Type: "plan", Plan: doc}); err != nil {
			return err
		}
	} else if approved == nil || !doc.Applicable {
		if err := a.printPlan(c, format, doc); err != nil {
			return err
		}
	}
	if approved == nil || !doc.Applicable {
		return nil
	}
	return a.checkSavedPlan(c, approved, s, doc)
}

// isBrief reports whether apply prints only a summary of the plan and of the progress. It does so
// for a first installation, where a list of hundreds of steps would hide the few steps that need
// attention.
func isBrief(c *cli.Context, doc render.Document) bool {
	return c.Command.Name == "apply" && doc.FirstInstallation() && !c.Bool("verbose") && !c.Bool("json")
}

// listedChanges is the largest number of changes for which a log has a line for each step.
const listedChanges = 12

// executePlan applies the delta and displays the progress.
func (a *app) executePlan(c *cli.Context, s *survey) (*provision.Report, error) {
	if ctx := c.Context; ctx.Err() != nil {
		return nil, ctx.Err()
	}
	everything := c.Bool("verbose") || c.Bool("json")
	brief := s.brief || !everything && s.Delta.Summary().Changes() > listedChanges && !s.Delta.Plan.Reboots()
	var display progress.Display
	switch {
	case c.Bool("json"):
		display = progress.NewJSON(a.Out, a.Now)
	case a.OutTerminal && a.Getenv("TERM") != "dumb":
		fmt.Fprintln(a.Out)
		display = progress.NewLive(a.Out, stepsPerHost(s.Delta), a.Dimensions, a.Color(true, c.Bool("no-color")), a.Now)
	default:
		fmt.Fprintln(a.Out)
		defer fmt.Fprintln(a.Out)
		plain := progress.NewPlain(a.Out, stepsPerHost(s.Delta), a.Now)
		if display, plain.Brief = plain, brief; !everything {
			plain.Interval = 30 * time.Second
		}
	}
	if brief {
		display = progress.WithPhases(display, s.Delta.PhaseTitles())
	}
	runner := progress.Start(display, a.fault)
	defer runner.Stop()
	defer a.startApplying(func(text string) {
		if everything || !strings.HasSuffix(text, provision.AsAnnounced) { // the report sums these up
			runner.Notice(text)
		}
	})()
	return s.Fleet.Apply(c.Context, s.Delta, runner.Event)
}

// stepsPerHost counts the pending steps of each host, the local machine and the cluster, in the
// order of the printed plan.
func stepsPerHost(d *plan.Delta) []progress.Host {
	totals := map[string]int{}
	for _, item := range d.Items {
		if item.Change.Action != resource.NoOp {
			totals[item.Step.Host]++
		}
	}
	var hosts []progress.Host
	for _, name := range append(append([]string{plan.Operator}, d.Hosts()...), plan.Cluster) {
		if totals[name] > 0 {
			hosts = append(hosts, progress.Host{Name: name, Total: totals[name]})
		}
	}
	return hosts
}

// reportResult prints the report of an apply, and returns the error that determines the exit code.
func (a *app) reportResult(c *cli.Context, file string, approved *approvedPlan, delta *plan.Delta, report *provision.Report, err error) error {
	if report == nil {
		return err
	}
	var failed *provision.FailedError
	var lost *fleet.LockLostError
	expected := err == nil || errors.As(err, &failed) || errors.Is(err, provision.ErrInterrupted) || errors.As(err, &lost)
	if c.Bool("json") {
		if err := a.event(newReportEvent(delta, report)); err != nil {
			return err
		}
	} else if expected {
		a.printReport(c, file, approved, delta, report)
	}
	var fault *panics.Error
	switch {
	case !expected, lost != nil: // the printed report does not mention a lost lock, so return the error
		return err
	case panicked(report, &fault):
		return fault
	case report.Interrupted:
		return exit.Silently(exit.Interrupted)
	case err == nil:
		return nil
	case onlyStale(report):
		return exit.Silently(exit.Stale)
	case report.Count(provision.Failed) == 0:
		return err // all steps succeeded, but saving the state failed
	default:
		return exit.Silently(exit.Failure)
	}
}

// The function panicked reports whether a step failed with a panic, and stores the first panic in
// fault.
func panicked(report *provision.Report, fault **panics.Error) bool {
	for _, r := range report.Results {
		if r.Kind == provision.Failed && errors.As(r.Err, fault) {
			return true
		}
	}
	return false
}

// onlyStale reports whether at least one step failed, and every failure is because a host changed
// after planning.
func onlyStale(report *provision.Report) bool {
	failed := 0
	for _, r := range report.Results {
		if r.Kind == provision.Failed {
			failed++
			if !isStale(r.Err) {
				return false
			}
		}
	}
	return failed > 0
}

// planEvent is the first line of apply -json.
type planEvent struct {
	Type string          `json:"type"` // "plan"
	Plan render.Document `json:"plan"`
}

// event prints one line of JSON.
func (a *app) event(event any) error {
	encoder := json.NewEncoder(a.Out)
	encoder.SetEscapeHTML(false)
	return encoder.Encode(event)
}

// The ask method prints a question and reads one line. It returns an error unless the line is
// exactly the expected answer, so that an accidental keypress cannot start changes on hosts.
func (a *app) ask(ctx context.Context, question, wanted string) error {
	fmt.Fprint(a.Out, question)
	answer := make(chan string, 1)
	go func() {
		line, err := bufio.NewReader(a.In).ReadString('\n')
		// Treat the end of the input as an empty answer, and finish the line of the prompt.
		if err != nil {
			line = ""
			fmt.Fprintln(a.Out)
		}
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(a.Out)
		return ctx.Err()
	case text := <-answer:
		if text != wanted {
			return &exit.Error{Code: exit.Failure, Err: errors.New("not confirmed, nothing was changed")}
		}
		return nil
	}
}

// applyFlags returns the flags of commands that change hosts.
func applyFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask for confirmation"},
		allowRevertFlag(),
		&cli.DurationFlag{Name: "confirm-timeout", Value: fleet.DefaultConfirmTimeout, Usage: "`DURATION` how long a host waits for a new connection before it rolls back a change marked (auto-rollback) (default 1m0s)"},
		stepTimeoutFlag(),
		&cli.BoolFlag{Name: "json", Usage: "print the plan and the progress as one JSON object per line (docs/reference/plan-json.md); requires -yes"},
		lockTimeoutFlag(),
	}
}

func lockTimeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "lock-timeout", Usage: "`DURATION` how long to wait for another apply to finish, such as 90s or 10m (default: fail immediately)", Action: notNegative("lock-timeout")}
}
