package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// A request is what a command wants planned. An ordinary plan leaves the functions nil.
type request struct {
	pipeline.Request
	// compile replaces the ordinary compilation of the loaded inventory.
	compile func(*inventory.Inventory, *inventory.Lock, pipeline.Passphrase) (*pipeline.Prepared, hcl.Diagnostics, error)
	// check tests the command's own flags against the inventory, before any prompt.
	check func(*inventory.Inventory) error
	// adapt turns the ordinary plan into the command's plan.
	adapt     func(*pipeline.Prepared, *plan.Plan) (*plan.Plan, error)
	snapshots provision.Snapshots // the backup that the plan uploads, if any
}

// requestOf builds a request from a command line whose only argument is the inventory.
func requestOf(c *cli.Context) (request, error) {
	file, err := inventoryFile(c)
	if err != nil {
		return request{}, err
	}
	return requestFor(c, file)
}

// requestFor builds a request for the inventory in file from the command's flags.
func requestFor(c *cli.Context, file string) (request, error) {
	if c.Command.Name == "apply" {
		// Skip the check below. The apply command accepts a saved plan, and has already checked
		// whether the file is one.
	} else if content, err := readSavedPlan(file); err == nil && content != nil {
		return request{}, exit.Usage(fmt.Sprintf("view it with kinstall show %s, or apply it with kinstall apply %s", file, file), "%s is a saved plan, not an inventory", file)
	}
	for _, flag := range []string{"renewals-only", "renew-now"} {
		if c.Bool(flag) && (c.IsSet("forget") || c.Bool("reset")) {
			return request{}, exit.Usage("remove hosts in a separate apply", "kinstall %s: -%s can't be used with -forget or -reset", c.Command.Name, flag)
		}
	}
	vars, err := assignments(c.Command, c.StringSlice("var"))
	if err != nil {
		return request{}, err
	}
	source, err := unpack(c.Context, c.StringSlice("bundle"))
	return request{Request: pipeline.Request{File: file, Vars: vars, Source: source, Options: saved.Options{
		Limit: list(c.StringSlice("limit")), Forget: list(c.StringSlice("forget")), AcceptOutages: list(c.StringSlice("accept-outage")),
		Reset: c.Bool("reset"), SkipUnreachable: c.Bool("skip-unreachable"), RenewalsOnly: c.Bool("renewals-only"), RenewNow: c.Bool("renew-now"), VarFiles: c.StringSlice("var-file"),
	}}}, err
}

func (a *app) read(r request) *pipeline.Loaded { return a.backend.Read(r.Request, a.Environ, a.Now()) }

// load reads the inventory that the command line names, and prints its errors and warnings. If the
// inventory is invalid, the returned error has an exit code but no message.
func (a *app) load(c *cli.Context) (*inventory.Inventory, *inventory.Lock, error) {
	r, err := requestOf(c)
	if err != nil {
		return nil, nil, err
	}
	l := a.read(r)
	return l.Inventory, l.Lock, a.diagnoseFor(c, l.Files, l.Diags)
}

// A survey is the pipeline's result, with what a command needs to print, save or apply it.
type survey struct {
	pipeline.Survey
	brief      bool                // if true, print only a summary of the plan and the progress; see isBrief
	sources    []saved.Source      // the inputs of the plan
	unread     []string            // the inputs of a partial request that have placeholders
	warnings   hcl.Diagnostics     // printed already, on standard error
	close      func()              // releases the locks and closes the connections
	passphrase pipeline.Passphrase // the passphrase of the CA keys; prompts at most once
}

// survey runs the pipeline for a command. Between the stages, it checks the flags, prompts and
// prints diagnostics. If description is not empty, it locks the hosts under that description.
func (a *app) survey(c *cli.Context, r request, description string) (*survey, error) {
	l, err := a.loadChecked(c, r)
	if err != nil {
		return nil, err
	}
	become, err := a.becomePassword(c)
	if err != nil {
		return nil, err
	}
	secret := pipeline.AskOnce(a.passphrase(c))
	compiled, p, err := a.compile(c, r, l, secret)
	if err != nil {
		return nil, err
	}
	hosts, leave := a.connect(c, compiled, become, r.snapshots)
	s := &survey{Survey: pipeline.Survey{Fleet: hosts}, passphrase: secret, sources: slices.Concat(l.Sources, compiled.Sources), unread: slices.Concat(l.Unread, compiled.Unread), warnings: l.Diags, close: leave}
	if err := a.observe(c, r, l, p, s, description); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// loadChecked reads the inventory and the files that it names, and checks the flags against it.
func (a *app) loadChecked(c *cli.Context, r request) (*pipeline.Loaded, error) {
	l := a.read(r)
	if l.Inventory != nil && !r.Partial {
		// Drop the warnings about unreadable files, because compiling reports such a file as an error.
		problems := a.backend.Check(c.Context, l.Inventory, l.Files)
		l.Diags = append(l.Diags, slices.DeleteFunc(problems, func(d *hcl.Diagnostic) bool { return d.Severity == hcl.DiagWarning })...)
	}
	if err := a.diagnoseFor(c, l.Files, l.Diags); err != nil {
		return nil, err
	}
	err := cmp.Or(checkLimit(c, l.Inventory, r.Limit), checkForget(c, l.Inventory, r.Forget))
	if err == nil && r.check != nil {
		err = r.check(l.Inventory)
	}
	return l, err
}

// compile returns the compiled inventory, and the plan that the flags and the command make of it.
func (a *app) compile(c *cli.Context, r request, l *pipeline.Loaded, secret pipeline.Passphrase) (*pipeline.Prepared, *plan.Plan, error) {
	if r.compile == nil {
		r.compile = func(inv *inventory.Inventory, lock *inventory.Lock, secret pipeline.Passphrase) (*pipeline.Prepared, hcl.Diagnostics, error) {
			return a.backend.Prepare(c.Context, inv, lock, secret, "")
		}
	}
	done := a.Status("Compiling the plan …")
	compiled, diags, err := r.compile(l.Inventory, l.Lock, secret)
	done()
	if err == nil {
		l.Diags, err = append(l.Diags, diags...), a.diagnoseFor(c, nil, diags)
	}
	if err != nil {
		return nil, nil, err
	}
	p := compiled.Plan.Limit(r.Limit).Forget(r.Forget)
	if r.Reset {
		p = p.Reset(nil, resource.Reset{})
	}
	if r.RenewNow {
		p = p.RenewNow()
	} else if r.RenewalsOnly {
		p = p.RenewalsOnly()
	}
	if r.adapt != nil {
		if p, err = r.adapt(compiled, p); err != nil {
			return nil, nil, err
		}
	}
	if r.SkipUnreachable {
		p = p.SkipUnreachable()
	}
	if len(r.AcceptOutages) > 0 {
		p = p.AcceptOutages(r.AcceptOutages)
	}
	return compiled, p, nil
}

// observe reads the state of the hosts, and sets the survey's delta.
func (a *app) observe(c *cli.Context, r request, l *pipeline.Loaded, p *plan.Plan, s *survey, description string) error {
	ctx := c.Context
	if err := s.Fleet.CheckAccess(ctx, p.Hosts()); err != nil {
		return fmt.Errorf("did not connect to any host: %w", err)
	}
	done := a.Status(fmt.Sprintf("Observing %s …", english.Count(len(p.Hosts()), "host")))
	defer done()
	if description != "" {
		release, err := s.Lock(ctx, p, description)
		if err != nil {
			return err
		}
		disconnect := s.close
		s.close = func() { release(); disconnect() }
	}
	observed, err := s.Fleet.Observe(ctx, p)
	if err != nil {
		return err
	}
	// Stop if the pki directory does not match the cluster. The exception is output for programs, which
	// lists the mismatch as a problem or finding.
	if document := c.Bool("json") || c.Bool("prometheus") || c.IsSet("format"); !document {
		if err := pipeline.PKIError(p.CheckPKI(observed)); err != nil {
			return err
		}
	}
	if err := cmp.Or(checkForgotten(c, p.Departures(observed), r.Forget), pipeline.PanicIn(observed)); err != nil {
		return err
	}
	if !r.Partial && pipeline.HasInvalidChart(l.Inventory, observed) {
		done()
		if err := a.diagnoseFor(c, l.Files, pipeline.RenderCharts(ctx, l.Inventory)); err != nil {
			return err
		}
	}
	observed.Checkout = checkoutOf(ctx, l.Inventory, r.VarFiles)
	s.Delta = p.Diff(observed)
	return nil
}

// connect creates the fleet, which manages the SSH connections to the hosts. Its options come from
// the command's flags. The returned function closes the connections.
func (a *app) connect(c *cli.Context, p *pipeline.Prepared, become ssh.Password, snapshots provision.Snapshots) (pipeline.Fleet, func()) {
	leave := a.enter(remote)
	var confirmTimeout time.Duration // 0 selects the default, which depends on the inventory
	if c.IsSet("confirm-timeout") {
		confirmTimeout = c.Duration("confirm-timeout")
	}
	f := p.Connect(fleet.Options{
		Parallelism: c.Int("parallelism"), ConfirmTimeout: confirmTimeout, TrustOnFirstUse: c.Bool("trust-on-first-use"),
		Charts: p.Charts, BecomePassword: become, Keyring: a.keyring, LockTimeout: c.Duration("lock-timeout"),
		Triage:    c.Command.Name == "status" && !c.IsSet("support-bundle"), // a bundle must wait for the logs of a slow host
		Deadlines: fleet.Deadlines{Observe: c.Duration("observe-timeout"), Step: c.Duration("step-timeout")}, OnPanic: a.fault, Log: a.printNotice,
	}, snapshots)
	return f, func() { _ = f.Close(); leave() }
}

func checkLimit(c *cli.Context, inv *inventory.Inventory, limit []string) error {
	if len(limit) == 0 && c.IsSet("limit") {
		return exit.Usage("", "kinstall %s: -limit requires at least one host", c.Command.Name)
	}
	return checkHosts(c, inv, "limit", limit)
}

// checkHosts rejects a flag that names a host that is not in the inventory.
func checkHosts(c *cli.Context, inv *inventory.Inventory, flag string, hosts []string) error {
	var names []string
	for _, h := range inv.Hosts {
		names = append(names, h.Name)
	}
	for _, host := range hosts {
		if slices.Contains(names, host) {
			continue
		}
		hint := "the inventory has " + strings.Join(names[:min(len(names), 10)], ", ")
		if len(names) > 10 {
			hint += fmt.Sprintf(" and %d more", len(names)-10)
		}
		return exit.Usage(suggestionOr(hint, host, names), "kinstall %s: -%s: there is no host named %q", c.Command.Name, flag, host)
	}
	return nil
}

// checkForget rejects a -forget flag that is empty, is combined with -limit, or names a host that
// is still in the inventory.
func checkForget(c *cli.Context, inv *inventory.Inventory, forget []string) error {
	switch {
	case len(forget) == 0 && c.IsSet("forget"):
		return exit.Usage("", "kinstall %s: -forget requires at least one host", c.Command.Name)
	case len(forget) > 0 && c.IsSet("limit"):
		return exit.Usage("omit -limit", "kinstall %s: -forget affects the whole cluster and can't be used with -limit", c.Command.Name)
	}
	for _, host := range forget {
		if _, remaining := inv.Host(host); remaining {
			return exit.Usage("remove its host block first", "kinstall %s: -forget: %q is in the inventory", c.Command.Name, host)
		}
	}
	return nil
}

// checkForgotten checks that each host in the -forget flag is a former host of the cluster. The
// argument "leaving" lists the hosts that the cluster knows but that are no longer in the
// inventory.
func checkForgotten(c *cli.Context, leaving []plan.Departure, forget []string) error {
	var names []string
	for _, l := range leaving {
		names = append(names, l.Name)
	}
	for _, host := range forget {
		if slices.Contains(names, host) {
			continue
		}
		hint := "the cluster has no record of hosts that were removed from the inventory"
		if len(names) > 0 {
			hint = "the hosts that were removed from the inventory are " + strings.Join(names, ", ")
		}
		return exit.Usage(hint, "kinstall %s: -forget: the cluster has no record of a host named %q", c.Command.Name, host)
	}
	return nil
}
