package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/saved"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/addon"
	"github.com/kinstall/kinstall/provision/archive"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// A request holds the inputs of a plan. They come from the command line or from a saved plan.
type request struct {
	file   string // path of the inventory
	vars   map[string]string
	source string // the directory of -bundle, which overrides the inventory's artifact source; "" for none
	saved.Options
	restore *archive.Archive // the backup to restore etcd from; nil for no restore
	rotate  string           // the name of the CA or key to rotate; "" for no rotation
	advance bool             // if true, plan the next stage of the rotation
	resetOptions
	reboot *plan.RebootOptions    // nil unless the command is reboot
	lock   func() ([]byte, error) // if not nil, supplies the lock file's content instead of the file on disk
	ends   plan.TakeoverEnd       // how to end a takeover from kubeadm; "" for an ordinary plan

	availability bool // warn about single points of failure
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
		return request{}, usageError(fmt.Sprintf("view it with kinstall show %s, or apply it with kinstall apply %s", file, file), "%s is a saved plan, not an inventory", file)
	}
	vars, err := assignments(c.Command, c.StringSlice("var"))
	if err != nil {
		return request{}, err
	}
	source, err := unpack(c.Context, c.StringSlice("bundle"))
	return request{file: file, vars: vars, source: source, Options: saved.Options{
		Limit: list(c.StringSlice("limit")), Forget: list(c.StringSlice("forget")),
		Reset: c.Bool("reset"), SkipUnreachable: c.Bool("skip-unreachable"), VarFiles: c.StringSlice("var-file"),
	}}, err
}

// The type "loaded" is the result of reading an inventory.
type loaded struct {
	inv     *inventory.Inventory
	lock    *inventory.Lock
	diags   hcl.Diagnostics
	files   map[string]*hcl.File // source text for diagnostics
	paths   []string             // every file that the loader requested, including missing ones
	sources []saved.Source       // the contents of those files
}

// read loads an inventory. The caller must print or check the diagnostics.
func (a *app) read(r request) *loaded {
	l := &loaded{files: map[string]*hcl.File{}}
	read := func(path string) ([]byte, error) {
		if r.lock != nil && path == inventory.LockPath(r.file) {
			return r.lock()
		}
		content, err := inventory.ReadFile(path)
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			l.paths = append(l.paths, path)
			l.sources = append(l.sources, saved.Source{Name: nameFrom(filepath.Dir(r.file), path), Content: content})
		}
		return content, err
	}
	l.inv, l.lock, l.diags = a.backend.load(r.file, inventory.Options{Vars: r.vars, VarFiles: r.VarFiles, Env: a.environ, Files: l.files, ReadFile: read, Availability: r.availability, Now: a.now()})
	if l.inv != nil {
		l.inv.Artifacts.Source = cmp.Or(r.source, l.inv.Artifacts.Source)
		for _, each := range l.inv.Addons {
			addon.ExpandFolders(each)
		}
	}
	return l
}

// load reads the inventory that the command line names, and prints its errors and warnings. If the
// inventory is invalid, the returned error has an exit code but no message.
func (a *app) load(c *cli.Context) (*inventory.Inventory, *inventory.Lock, error) {
	r, err := requestOf(c)
	if err != nil {
		return nil, nil, err
	}
	l := a.read(r)
	return l.inv, l.lock, a.diagnoseFor(c, l.files, l.diags)
}

// diagnose prints diagnostics as text. It returns an error if any diagnostic is an error.
func (a *app) diagnose(c *cli.Context, files map[string]*hcl.File, diags hcl.Diagnostics) error {
	width, _ := a.dimensions()
	if err := inventory.WriteDiagnostics(a.err, files, diags, width, a.color(a.errTerminal, c.Bool("no-color"))); err != nil {
		return err
	}
	if !diags.HasErrors() {
		return nil
	}
	errs, warnings := inventory.Count(diags)
	text := english.Count(errs, "error")
	if warnings > 0 {
		text += " and " + english.Count(warnings, "warning")
	}
	fmt.Fprintf(a.err, "%s. Nothing was done.\n", text)
	return silently(exitFailure)
}

// diagnoseFor prints diagnostics in the format that the flags select. With -json, it prints errors
// to standard output, in the format of `kinstall validate -json`. In all other cases it calls
// diagnose.
func (a *app) diagnoseFor(c *cli.Context, files map[string]*hcl.File, diags hcl.Diagnostics) error {
	if !c.Bool("json") || !diags.HasErrors() {
		return a.diagnose(c, files, diags)
	}
	var err error
	if c.Command.Name == "apply" || c.Command.Name == "reset" || c.Command.Name == "reboot" { // these commands print one JSON object per line
		err = a.event(diagnosticsEvent{Type: "diagnostics", Diagnostics: inventory.JSONDiagnostics(diags)})
	} else {
		err = inventory.WriteDiagnosticsJSON(a.out, diags)
	}
	if err != nil {
		return err
	}
	return silently(exitFailure)
}

// diagnosticsEvent is the only line that apply -json prints for an invalid inventory.
type diagnosticsEvent struct {
	Type        string                     `json:"type"` // "diagnostics"
	Diagnostics []inventory.JSONDiagnostic `json:"diagnostics"`
}

// A survey holds a computed delta and the open connections to the observed hosts.
type survey struct {
	delta   *plan.Delta
	brief   bool // if true, print only a summary of the plan and the progress; see isBrief
	fleet   connectedFleet
	sources []saved.Source // the inputs of the plan
	close   func()         // releases the locks and closes the connections

	passphrase passphrase // the passphrase of the CA keys; prompts at most once
}

// The survey method computes the pending changes: it loads and compiles the inventory, reads the
// state of the hosts and compares the two. If description is not empty, the method first locks the
// hosts. The description names the command that holds the locks.
func (a *app) survey(c *cli.Context, r request, description string) (*survey, error) {
	ctx := c.Context
	l := a.read(r)
	if l.inv != nil {
		// Validate the manifests and the API server's configuration files. Drop the warnings about
		// unreadable files, because backend.prepare reports such a file as an error below.
		problems := a.backend.check(ctx, l.inv, l.files)
		l.diags = append(l.diags, slices.DeleteFunc(problems, func(d *hcl.Diagnostic) bool { return d.Severity == hcl.DiagWarning })...)
	}
	if err := a.diagnoseFor(c, l.files, l.diags); err != nil {
		return nil, err
	}
	inv := l.inv
	if err := checkLimit(c, inv, r.Limit); err != nil {
		return nil, err
	}
	if err := checkForget(c, inv, r.Forget); err != nil {
		return nil, err
	}
	if err := checkReset(c, inv, r.resetOptions); err != nil {
		return nil, err
	}
	remaining, leaving, err := r.split(inv)
	if err != nil {
		return nil, err
	}
	become, err := a.becomePassword(c)
	if err != nil {
		return nil, err
	}
	secret := askOnce(a.passphrase(c))
	done := a.status("Compiling the plan …")
	var prepared *prepared
	var diags hcl.Diagnostics
	if r.whole {
		prepared, err = a.backend.prepareReset(inv, r.how(), secret)
	} else {
		advance := ""
		if r.advance {
			advance = r.rotate
		}
		prepared, diags, err = a.backend.prepare(ctx, remaining, l.lock, secret, advance)
	}
	done()
	if err != nil {
		return nil, err
	}
	if err := a.diagnoseFor(c, nil, diags); err != nil {
		return nil, err
	}
	p := prepared.plan.Limit(r.Limit).Forget(r.Forget)
	if r.reboot != nil {
		p = prepared.plan.Reboot(*r.reboot)
	} else if c.Command.Name == "status" {
		p = p.CheckReboots()
	}
	if r.Reset || len(leaving) > 0 {
		p = p.Reset(leaving, r.how())
	}
	if r.SkipUnreachable {
		p = p.SkipUnreachable()
	}
	if r.rotate != "" {
		p = p.Rotate(r.rotate)
	}
	if r.ends != "" {
		p = p.EndTakeover(r.ends)
	}
	var snapshots provision.Snapshots
	if r.restore != nil {
		snapshot, err := a.snapshotOf(c, r.restore, prepared.keys)
		if err != nil {
			return nil, err
		}
		p, snapshots = p.Restore(snapshot), r.restore.Snapshot
	}
	hosts, leave := a.connect(c, prepared, become, snapshots)
	release := func() {}
	s := &survey{fleet: hosts, passphrase: secret, sources: slices.Concat(l.sources, variables(r, a.environ), prepared.sources), close: func() { release(); leave() }}
	fail := func(err error) (*survey, error) {
		s.close()
		return nil, err
	}
	if err := hosts.CheckAccess(ctx, p.Hosts()); err != nil {
		return fail(fmt.Errorf("did not connect to any host: %w", err))
	}
	done = a.status(fmt.Sprintf("Observing %s …", english.Count(len(p.Hosts()), "host")))
	defer done()
	if description != "" {
		free, err := hosts.Lock(ctx, p.Hosts(), description)
		if err != nil {
			return fail(orInterrupted(ctx, lockError(err)))
		}
		release = free
	}
	observed, err := hosts.Observe(ctx, p)
	if err != nil {
		return fail(err)
	}
	// Stop if the pki directory does not match the cluster. The exception is a plan that is printed
	// with -json or -format, which lists the mismatch as one of its problems.
	if document := c.Command.Name != "status" && (c.Bool("json") || c.IsSet("format")); !document {
		if err := pkiError(p.CheckPKI(observed)); err != nil {
			return fail(err)
		}
	}
	if err := checkForgotten(c, p.Departures(observed), r.Forget); err != nil {
		return fail(err)
	}
	if err := panicIn(observed); err != nil {
		return fail(err)
	}
	if hasInvalidChart(inv, observed) {
		done()
		if err := a.diagnoseFor(c, l.files, renderCharts(ctx, inv)); err != nil {
			return fail(err)
		}
	}
	observed.Checkout = checkoutOf(ctx, inv, r.VarFiles)
	s.delta = p.Diff(observed)
	return s, nil
}

func hasInvalidChart(inv *inventory.Inventory, observed plan.Observed) bool {
	return slices.ContainsFunc(inv.Addons, func(a *inventory.Addon) bool {
		found, _ := observed.Cluster.Release(plan.ReleaseOf(a).ID().Name())
		return found.Invalid != ""
	})
}

// blockedAddons returns an error if the plan skips any add-ons, and otherwise nil.
func blockedAddons(d *plan.Delta) error {
	if len(d.BlockedAddons) == 0 {
		return nil
	}
	return &exitError{code: exitFailure, err: fmt.Errorf("%s not applied: %s", isOrAre(len(d.BlockedAddons), "add-on"), strings.Join(d.BlockedAddons, ", ")),
		hint: "the plan's health section has the reasons"}
}

// connect creates the fleet, which manages the SSH connections to the hosts. Its options come from
// the command's flags. The returned function closes the connections.
func (a *app) connect(c *cli.Context, p *prepared, become ssh.Password, snapshots provision.Snapshots) (connectedFleet, func()) {
	leave := a.enter(remote)
	var confirmTimeout time.Duration // 0 selects the default, which depends on the inventory
	if c.IsSet("confirm-timeout") {
		confirmTimeout = c.Duration("confirm-timeout")
	}
	f := p.connect(fleet.Options{
		Parallelism: c.Int("parallelism"), ConfirmTimeout: confirmTimeout, TrustOnFirstUse: c.Bool("trust-on-first-use"),
		Charts: p.charts, BecomePassword: become, LockTimeout: c.Duration("lock-timeout"),
		Deadlines: fleet.Deadlines{Observe: c.Duration("observe-timeout"), Step: c.Duration("step-timeout")}, OnPanic: a.fault, Log: a.printNotice,
	}, snapshots)
	return f, func() { _ = f.Close(); leave() }
}

// refresh observes the hosts again and recomputes the delta.
func (s *survey) refresh(ctx context.Context) error {
	observed, err := s.fleet.Observe(ctx, s.delta.Plan)
	if err == nil {
		err = cmp.Or(panicIn(observed), pkiError(s.delta.Plan.CheckPKI(observed)))
	}
	if err != nil {
		return err
	}
	observed.Checkout = s.delta.Observed.Checkout
	s.delta = s.delta.Plan.Diff(observed)
	return nil
}

// panicIn returns a panic that was recovered while kinstall read the state of a host, or nil if
// there was no panic.
func panicIn(observed plan.Observed) error {
	for _, observations := range []map[string]plan.Observation{observed.Hosts, observed.Elsewhere, observed.Leaving} {
		for _, o := range observations {
			if errors.As(o.Err, new(*panics.Error)) {
				return o.Err
			}
		}
	}
	return nil
}

// lockError converts an error from locking the hosts. If a majority of the hosts could not be
// locked, the result has the exit code exitUnreachable. Any other error is returned unchanged.
func lockError(err error) error {
	var few *fleet.NoMajorityError
	if errors.As(err, &few) {
		return &exitError{code: exitUnreachable, err: fmt.Errorf("nothing was changed: %w", err), hint: few.Hint()}
	}
	return err
}

// orInterrupted returns the context's error if the user interrupted the command, and otherwise err.
func orInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

func checkLimit(c *cli.Context, inv *inventory.Inventory, limit []string) error {
	if len(limit) == 0 && c.IsSet("limit") {
		return usageError("", "kinstall %s: -limit requires at least one host", c.Command.Name)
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
		return usageError(suggestionOr(hint, host, names), "kinstall %s: -%s: there is no host named %q", c.Command.Name, flag, host)
	}
	return nil
}

// checkForget rejects a -forget flag that is empty, is combined with -limit, or names a host that
// is still in the inventory.
func checkForget(c *cli.Context, inv *inventory.Inventory, forget []string) error {
	switch {
	case len(forget) == 0 && c.IsSet("forget"):
		return usageError("", "kinstall %s: -forget requires at least one host", c.Command.Name)
	case len(forget) > 0 && c.IsSet("limit"):
		return usageError("omit -limit", "kinstall %s: -forget affects the whole cluster and can't be used with -limit", c.Command.Name)
	}
	for _, host := range forget {
		if _, remaining := inv.Host(host); remaining {
			return usageError("remove its host block first", "kinstall %s: -forget: %q is in the inventory", c.Command.Name, host)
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
		return usageError(hint, "kinstall %s: -forget: the cluster has no record of a host named %q", c.Command.Name, host)
	}
	return nil
}

// formatOf returns the output format that -format or -json selects.
func formatOf(c *cli.Context) (render.Format, error) {
	name := c.String("format")
	switch {
	case name == "" && c.Bool("json"):
		name = "json"
	case name == "":
		name = render.FormatNames()[0]
	case c.Bool("json") && name != "json":
		return render.Format{}, usageError("", "kinstall %s: -json and -format %s can't be used together", c.Command.Name, name)
	}
	format, ok := render.Lookup(name)
	if !ok {
		names := render.FormatNames()
		return format, usageError(suggestionOr("use one of "+strings.Join(names, ", "), name, names), "kinstall %s: -format %q is not known", c.Command.Name, name)
	}
	return format, nil
}

// printPlan prints a plan in the given format. On a terminal, it may use the pager.
func (a *app) printPlan(c *cli.Context, format render.Format, doc render.Document) error {
	width, _ := a.dimensions()
	w := &bytes.Buffer{}
	if format.Pages && c.Bool("show-addresses") {
		if err := render.Addresses(w, doc); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	if err := format.Write(w, doc, render.Options{Color: a.color(a.outTerminal, c.Bool("no-color")), Width: width, Verbose: c.Bool("verbose"), Brief: isBrief(c, doc)}); err != nil {
		return err
	}
	// Don't use the pager with -yes, because an unattended command would wait until someone closes
	// it.
	return a.page(w.Bytes(), format.Pages && !c.Bool("no-pager") && !c.Bool("yes"))
}

// blockingError returns an error if problems or unreachable hosts prevent the apply, and otherwise
// nil. If at least one host is reachable, the error's hint suggests running commandLine with
// -skip-unreachable.
func blockingError(commandLine string, d *plan.Delta) error {
	if n := len(d.Problems); n > 0 {
		return &exitError{code: problemCode(d), err: fmt.Errorf("%s the plan, nothing was changed", pluralWithVerb(n, "problem", "blocks", "block"))}
	}
	if d.Blocked() {
		err := &exitError{code: exitUnreachable, err: fmt.Errorf("%s unreachable, nothing was changed", isOrAre(len(d.Unreachable), "host"))}
		if len(d.Unreachable) < len(d.Plan.Hosts()) {
			err.hint = fmt.Sprintf("to continue without the unreachable hosts: %s -skip-unreachable", commandLine)
		}
		return err
	}
	return nil
}

// problemCode returns the exit code for a plan that has problems. It is exitUnreachable if every
// problem reports too few reachable hosts, and otherwise exitFailure.
func problemCode(d *plan.Delta) int {
	if len(d.TooFew()) == len(d.Problems) {
		return exitUnreachable
	}
	return exitFailure
}

func isOrAre(n int, noun string) string { return pluralWithVerb(n, noun, "is", "are") }

// pluralWithVerb returns a count, a noun and the matching verb form: "1 host is", "2 hosts are".
func pluralWithVerb(n int, noun, one, many string) string {
	if n == 1 {
		many = one
	}
	return english.Count(n, noun) + " " + many
}

// isStale reports whether err means that a host has changed since the plan was computed.
func isStale(err error) bool { return errors.Is(err, fleet.ErrStale) }
