package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/cmd/internal/starter"
	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/localfile"
	"github.com/kinstall/kinstall/provision/ssh"
)

// starterFile is the default file name for init.
const starterFile = "inventory.hcl"

func (a *app) initCommand() *cli.Command {
	return &cli.Command{
		Name: "init", ArgsUsage: "[USER@]HOST[:PORT]... | [FILE]",
		Usage: "write an inventory that fits your machines",
		Description: `
Connect to the machines, and write an inventory with their names and addresses,
and with a pod network that works between them. No machine is changed, and an
existing file is never overwritten. The first machines become the control plane.

Without hosts, write a commented example to FILE (default inventory.hcl). A
single argument is a host if it is an IP address, has a user or a port, or
comes with a flag.`,
		UsageText: `
  kinstall init ubuntu@10.0.0.11 ubuntu@10.0.0.12 ubuntu@10.0.0.13
  kinstall init -out lab.hcl -control-plane 1 node1 node2 node3
  kinstall init`,
		Flags: joined([]cli.Flag{
			&cli.StringFlag{Name: "out", Usage: "`FILE` the inventory to write (default " + starterFile + ")"},
			&cli.IntFlag{Name: "control-plane", Usage: "`N` number of control-plane nodes (default 3, or 1 with fewer than three machines)"},
			&cli.BoolFlag{Name: "dedicated", Usage: "keep your pods off the control-plane nodes (default with two or more workers)"},
		}, loginFlags()),
		Action: a.init,
	}
}

func (a *app) init(c *cli.Context) error {
	path, hosts := cmp.Or(c.String("out"), starterFile), c.Args().Slice()
	if len(hosts) == 1 && c.NumFlags() == 0 && !isLogin(hosts[0]) {
		path, hosts = hosts[0], nil
	}
	if _, err := os.Lstat(path); err == nil {
		return exit.Usage("choose another file name, or remove the file first", "%s already exists and was not overwritten", path)
	}
	text, next := inventory.Starter(), "To preview the installation without machines:\n  "+previewCommand(path)+
		"\nTo install, put your hosts' addresses into the file, then:\n  kinstall validate "+path+"\n  kinstall plan "+path
	if len(hosts) == 0 && !isInventory(path) {
		next += "\nIf " + path + " is a host, remove that file, and run: kinstall init USER@" + path
	}
	if len(hosts) > 0 {
		var err error
		if text, err = a.propose(c, path, hosts); err != nil {
			return err
		}
		if err := checkAbsent(path); err != nil { // the prompts may have taken minutes
			return err
		}
		next = "No machine was changed. To see the plan, and install after your confirmation:\n  kinstall apply " + path
	}
	if err := localfile.Replace(path, text, 0o644); err != nil {
		return err
	}
	return a.print(fmt.Sprintf("Wrote %s. %s\n", path, next))
}

// isLogin tells a host from a file name.
func isLogin(argument string) bool {
	_, notAddress := netip.ParseAddr(argument)
	_, _, noPort := net.SplitHostPort(argument)
	return (notAddress == nil || noPort == nil || strings.Contains(argument, "@") || strings.HasPrefix(argument, "ssh://")) && !isInventory(argument)
}

func isInventory(argument string) bool {
	return strings.HasSuffix(argument, ".hcl") || strings.Contains(argument, "/") && !strings.HasPrefix(argument, "ssh://")
}

// propose examines the machines, and returns their inventory.
func (a *app) propose(c *cli.Context, path string, hosts []string) ([]byte, error) {
	count := c.Int("control-plane")
	switch {
	case slices.ContainsFunc(hosts, isInventory):
		return nil, exit.Usage("use -out to name the file", "kinstall init: expected hosts, or one file without flags")
	case len(hosts) > starter.MaxMachines:
		return nil, exit.Usage("run it for some of the machines; then set a larger pod_cidr, and add the others", "kinstall init: at most %d hosts", starter.MaxMachines)
	case c.IsSet("control-plane") && (count < 1 || count > len(hosts)):
		return nil, exit.Usage("", "kinstall init: -control-plane must be from 1 to the number of hosts, %d", len(hosts))
	}
	logins := &inventory.Inventory{}
	var machines []starter.Machine
	config := pipeline.SSHConfig(func(string) {}) // the connections report its errors
	for i, argument := range hosts {
		if slices.Contains(hosts[:i], argument) {
			return nil, exit.Usage("", "kinstall init: %s is listed twice", argument)
		}
		login, err := sshLoginOf(c, argument)
		if err != nil {
			return nil, err
		}
		host, err := a.initHost(path, config, &login)
		if err != nil {
			return nil, err
		}
		host.Name = argument
		logins.Hosts, machines = append(logins.Hosts, host), append(machines, starter.Machine{Argument: argument, Login: login})
	}
	f, done, err := a.examine(c, config, logins, machines)
	if err != nil {
		return nil, err
	}
	defer done()
	p, err := starter.Propose(machines)
	if err != nil {
		return nil, fmt.Errorf("%w\nnothing was written", err)
	}
	if len(machines) > 1 {
		defer a.Status("Testing the network …")()
		if err := p.ConfirmAddresses(func(queries func(string) []fact.Query) map[string]plan.Observation {
			return f.AskAll(c.Context, queries)
		}); err != nil {
			return nil, fmt.Errorf("%w\nnothing was written", err)
		}
		p.Adapt(f.AskAll(c.Context, p.PathQueries), f.UnprovenSources(c.Context, p.SourceTests()))
	}
	p.ControlPlane, p.IsSSHAlias = cmp.Or(count, p.ControlPlane), config.Names
	if p.Dedicated = len(hosts)-p.ControlPlane >= 2; c.IsSet("dedicated") {
		p.Dedicated = c.Bool("dedicated")
	}
	for _, warning := range p.Warnings() {
		a.printNotice(warning)
	}
	return p.Text(), c.Err()
}

// initHost returns the host for a login with all of the user's SSH configuration. Other commands
// ignore most of "Host *", so initHost adds to login what the inventory needs for the same result.
func (a *app) initHost(path string, config *ssh.Config, login *convert.Login) (inventory.Host, error) {
	load := func(login convert.Login) (inventory.Host, error) {
		settings, _ := convert.ParseSettings("", nil, login) // an empty file has no errors
		return a.loginHost(path, settings.Connection(""))
	}
	host, err := load(*login)
	if err != nil {
		return host, err
	}
	limited, explicit := fleet.Target(config, host), *login
	host.SSH.ConfigWildcard = true
	full := fleet.Target(config, host)
	if full.User != limited.User {
		explicit.User = full.User
	}
	if full.Port != limited.Port {
		explicit.Port = full.Port
	}
	if other, err := load(explicit); err == nil { // ssh accepts more login names than an inventory
		host, *login = other, explicit
	}
	login.Wildcard = fleet.NeedsWildcard(config, host)
	host.SSH.ConfigWildcard = login.Wildcard
	return host, nil
}

// examine connects to the machines, and fills in their facts. If host keys are unknown, it asks the
// user, and connects again: the question may take longer than a server waits for a login. It
// also connects again if the login may work as the local user.
func (a *app) examine(c *cli.Context, config *ssh.Config, logins *inventory.Inventory, machines []starter.Machine) (pipeline.Fleet, func(), error) {
	become, err := a.becomePassword(c)
	if err != nil {
		return nil, nil, err
	}
	options := fleet.Options{Parallelism: c.Int("parallelism"), TrustOnFirstUse: c.Bool("trust-on-first-use"), AskForHostKeys: true, BecomePassword: become, Keyring: a.keyring, OnPanic: a.fault, Log: a.printNotice}
	asRoot := make([]error, len(machines)) // the errors before the login as the local user
	for {
		f, leave := a.backend.Connect(logins)(options, nil), a.enter(remote)
		done := func() { _ = f.Close(); leave() }
		stop := a.Status("Examining the machines …")
		observed := f.AskAll(c.Context, func(string) []fact.Query { return starter.Queries() })
		stop()
		var failures []error
		var hints []string
		var unknown []*ssh.HostKeyError
		again := false
		for i, m := range machines {
			machines[i].Observed = observed[m.Argument]
			err := machines[i].Observed.Err
			if key, ok := errors.AsType[*ssh.HostKeyError](err); ok && key.CanTrust() && a.InTerminal {
				if !slices.ContainsFunc(unknown, func(k *ssh.HostKeyError) bool { return k.KnownHostsLine == key.KnownHostsLine }) { // a shared bastion
					unknown = append(unknown, key)
				}
			} else if host := &logins.Hosts[i]; c.Err() == nil && tryLocalUser(config, *host, err) {
				name := localUser()
				machines[i].Login.User, host.SSH.User, host.SSH.Defaulted.User = name, name, false
				asRoot[i], again = err, true
			} else if err != nil {
				if failures = append(failures, errors.Join(asRoot[i], err)); !slices.Contains(hints, ssh.Hint(err)) {
					hints = append(hints, ssh.Hint(err))
				}
			}
		}
		if len(failures)+len(unknown) == 0 && !again {
			return f, done, nil
		}
		done()
		if len(failures) > 0 {
			hints = append(hints, "init has no inventory yet: pass USER@HOST:PORT, -ssh-key, -bastion or -trust-on-first-use instead, and check the host's entries in ~/.ssh/config")
			return nil, nil, pipeline.OrInterrupted(c.Context, &exit.Error{Code: exit.Unreachable, Err: errors.Join(failures...), Advice: strings.TrimSpace(strings.Join(hints, "\n"))})
		}
		if len(unknown) == 0 {
			continue
		}
		if err := a.trust(c, unknown); err != nil {
			return nil, nil, err
		}
	}
}

// trust adds host keys to known_hosts, if the user confirms their fingerprints.
func (a *app) trust(c *cli.Context, keys []*ssh.HostKeyError) error {
	question := english.Agree(len(keys), "host key is", "host keys are") + " unknown:\n"
	for _, key := range keys {
		question += fmt.Sprintf("  %s  %s  %s\n", key.Fingerprint, key.Type, render.Clean(key.Host))
	}
	if err := a.ask(c.Context, question+"Compare the fingerprints with those on the machines' consoles.\nAdd the keys to known_hosts? Only 'yes' is accepted: ", "yes"); err != nil {
		return err
	}
	for _, key := range keys {
		if err := key.Trust(); err != nil {
			return err
		}
	}
	return nil
}
