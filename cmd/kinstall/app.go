package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/cmd/internal/terminal"
	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/provision/ssh"
)

// backend holds the functions that tests replace with fakes.
type backend struct {
	pipeline.Backend
	bundle func(context.Context, *inventory.Inventory, *inventory.Lock, *bundleDir) error
}

// app holds the state of one kinstall process: its streams, its backend and its signal handling.
type app struct {
	terminal.Console
	backend       backend
	cancel        context.CancelFunc
	onPanic       chan *panics.Error // receives panics of background goroutines; the first one ends the program
	resumeCommand string             // the command that resumes an interrupted run; "" for the same command
	keyring       *ssh.Keyring       // asks for the passphrases of SSH keys; nil without a terminal
	paged         bool               // the pager has shown more than one screen, so the user may not have seen the end

	mu     sync.Mutex
	notice func(string) // prints through the progress display; nil if there is none
	phase  phase

	interrupted bool // true after a signal has canceled the command's context
}

// phase is the program's current activity. It determines how a signal is handled.
type phase int

const (
	local    phase = iota // no connection to a host is open
	remote                // hosts are locked or queried, but not changed
	applying              // steps are running
	paging                // the pager is showing the plan
	exited                // a signal has ended the program
)

// run executes a command line and returns the exit code. It also handles signals. If kinstall is
// not connected to any host, a signal ends the program immediately. Otherwise the first signal
// cancels the command, which then stops cleanly, and a second signal aborts the program.
func run(c terminal.Console, b backend, signals <-chan os.Signal, args []string) int {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	a := &app{Console: c, backend: b, cancel: cancel, onPanic: make(chan *panics.Error, 1)}
	if c.Password != nil {
		a.keyring = &ssh.Keyring{Ask: c.Password}
	}
	done := make(chan int, 1)
	go func() { done <- a.execute(ctx, args) }()
	for {
		select {
		case code := <-done:
			return code
		case fault := <-a.onPanic:
			a.crash(fault)
			return exit.Panic
		case sig := <-signals:
			ends := a.interrupt(sig)
			if c.Handled != nil {
				c.Handled()
			}
			if ends {
				return exit.Interrupted
			}
		}
	}
}

// interrupt handles a signal, and reports whether the program must exit.
func (a *app) interrupt(sig os.Signal) (ends bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.phase == paging && sig == os.Interrupt:
		return false // the pager also receives the signal and handles it
	case a.interrupted && a.phase == applying:
		fmt.Fprintln(a.Err, "\nAborted. Running steps may be incomplete; the next apply detects and completes them.")
	case a.interrupted:
		fmt.Fprintln(a.Err, "\nAborted; no step was running.")
	case a.phase == local || a.phase == paging:
		a.printNoticeLocked("Interrupted; nothing was changed.")
	default:
		if a.phase == applying {
			a.printNoticeLocked("Interrupted: waiting for the running steps to finish. Press Ctrl-C again to abort immediately.")
		}
		a.interrupted = true
		a.cancel()
		return false
	}
	a.phase = exited
	return true
}

// enter switches to phase p. The returned function restores the previous phase.
func (a *app) enter(p phase) (leave func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.phase
	a.phase = p
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.phase = before
	}
}

// printNotice prints a message to standard error, or through the progress display if one is active.
func (a *app) printNotice(text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.printNoticeLocked(text)
}

func (a *app) printNoticeLocked(text string) {
	text = redact.Set(nil).Text(text)
	if a.notice != nil {
		a.notice(text)
		return
	}
	if a.ErrTerminal {
		text = "\r\x1b[K" + text // erase any status line
	}
	fmt.Fprintln(a.Err, text)
}

// startApplying enters the applying phase. In this phase, messages are printed with the notice
// function, and an interrupt waits for the running steps to finish. The returned function ends the
// phase.
func (a *app) startApplying(notice func(string)) (end func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.phase
	a.notice, a.phase = notice, applying
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.notice, a.phase = nil, before
	}
}

// execute runs the command in args, prints any error and returns the exit code.
func (a *app) execute(ctx context.Context, args []string) int {
	err := panics.Recover(func() error { return a.dispatch(ctx, args) })
	code := exit.CodeOf(err)
	var ended *exit.Error
	var fault *panics.Error
	switch {
	case errors.As(err, &fault):
		a.printPanic(fault)
	case err == nil, errors.As(err, &ended) && ended.Err == nil:
	case code == exit.Interrupted && !errors.As(err, &ended):
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.phase != exited { // in the exited phase, a.interrupt has already printed this message
			a.printNoticeLocked("Interrupted; nothing was changed.")
		}
	default:
		a.printError(err)
	}
	return code
}

// printError prints an error and its hint. It escapes both, because they may contain text from hosts.
func (a *app) printError(err error) {
	for i, line := range strings.Split(strings.TrimSpace(redact.Set(nil).Text(err.Error())), "\n") {
		lead := "Error: "
		if i > 0 {
			lead = "       "
		}
		fmt.Fprintln(a.Err, lead+render.Clean(line))
	}
	if hint := exit.HintOf(err); hint != "" {
		for i, line := range strings.Split(hint, "\n") {
			lead := "Hint:  "
			if i > 0 {
				lead = "       "
			}
			fmt.Fprintln(a.Err, lead+render.Clean(line))
		}
	}
}

func (a *app) dispatch(ctx context.Context, args []string) error {
	root := &cli.App{
		Name: "kinstall", HelpName: "kinstall",
		Writer: a.Out, ErrWriter: a.Err, Reader: a.In,
		HideHelp: true, HideVersion: true,
		DisableSliceFlagSeparator: true, // variable values may contain commas
		ExitErrHandler:            func(*cli.Context, error) {},
		Commands: []*cli.Command{
			a.initCommand(), a.importCommand(), a.validateCommand(), a.planCommand(), a.diffCommand(), a.showCommand(), a.graphCommand(), a.explainCommand(), a.applyCommand(), a.statusCommand(), a.approveCommand(), a.backupCommand(), a.restoreCommand(), a.recoverCommand(), a.rotateCommand(), a.rebootCommand(), a.resetCommand(), a.kubeconfigCommand(), a.bundleCommand(), a.completionCommand(), a.manCommand(), a.versionCommand(),
		},
	}
	for _, c := range root.Commands {
		setUpHelp(c)
	}
	if n := len(args); n > 0 && args[n-1] == completionFlag {
		if slices.Contains(args, "--") {
			return nil // after "--", the CLI library would ignore the completion flag and run the command
		}
		root.EnableBashCompletion = true
		return root.RunContext(ctx, append([]string{root.Name}, args...))
	}
	name, rest, err := commandOf(args)
	if err != nil {
		return err
	}
	switch name {
	case "":
		return a.overview(root, len(args) > 0)
	case "help":
		if len(rest) == 0 {
			return a.overview(root, true)
		}
		c := root.Command(rest[0])
		if c == nil {
			return unknownCommand(root, rest[0])
		}
		return a.print(helpText(c))
	}
	c := root.Command(name)
	if c == nil {
		return unknownCommand(root, name)
	}
	reordered, help, err := reorderArgs(c, rest)
	switch {
	case err != nil:
		return err
	case help:
		return a.print(helpText(c))
	}
	return root.RunContext(ctx, append([]string{root.Name, name}, reordered...))
}

// overview lists the commands. If the user did not ask for help, it prints to standard error and
// fails.
func (a *app) overview(root *cli.App, asked bool) error {
	if asked {
		return a.print(overviewText(root))
	}
	fmt.Fprint(a.Err, overviewText(root))
	return exit.Silently(exit.Failure)
}

func (a *app) print(text string) error {
	_, err := fmt.Fprint(a.Out, text)
	return err
}

// setUpHelp adds the -h flag to a command, and makes its usage errors name the command.
func setUpHelp(c *cli.Command) {
	c.HideHelp = true
	help := &cli.BoolFlag{Name: "help", Aliases: []string{"h"}, Usage: "show this help"}
	if slices.ContainsFunc(c.Flags, isShared) { // list -h with the shared flags, if the command has any
		help.Category = shared
	}
	c.Flags = append(c.Flags, help)
	c.OnUsageError = func(_ *cli.Context, err error, _ bool) error {
		return exit.Usage(seeHelp(c), "kinstall %s: %s", c.Name, parseErrorText(c, err))
	}
}

func seeHelp(c *cli.Command) string { return fmt.Sprintf("`kinstall %s -h` shows its flags", c.Name) }

// inventoryFile returns the path of the inventory, which must be the command's only argument.
func inventoryFile(ctx *cli.Context) (string, error) {
	switch args := ctx.Args().Slice(); {
	case len(args) == 1 && args[0] != "":
		return args[0], nil
	case len(args) == 0 || args[0] == "":
		return "", exit.Usage(fmt.Sprintf("for example: kinstall %s lab.hcl. The default is inventory.hcl in the current directory, which `kinstall init` writes", ctx.Command.Name), "kinstall %s: no inventory file was given", ctx.Command.Name)
	default:
		return "", exit.Usage("separate multiple values of a flag with commas: -limit emei,shaolin",
			"kinstall %s: expected one inventory, got %s", ctx.Command.Name, strings.Join(args, " "))
	}
}
