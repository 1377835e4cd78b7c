// Command kinstall installs a highly available Kubernetes cluster from an inventory, on machines
// that it reaches over SSH.
//
// This package parses flags, calls the packages that do the work, and prints the results. app.go
// lists the commands, and each command has its own file. survey.go loads the inventory, compiles
// it, reads the state of the hosts and computes the changes. Package plan/render prints the plan,
// and package progress shows the progress of an apply.
//
// Plans, reports and other requested output go to standard output. Diagnostics, errors and notices
// go to standard error. The exit codes are in exit.go.
package main

import (
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"golang.org/x/term"
	"k8s.io/klog/v2"

	"github.com/kinstall/kinstall/plan"
)

// Set by the linker: -X main.version=1.2.3 -X main.date=2026-03-14 (the commit date).
var version, date string

func main() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(plan.GCPercent)
	}
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // Discard client-go's log, which repeats the errors that it returns.
	slog.SetDefault(slog.New(slog.DiscardHandler))    // Discard Helm's log, which may quote secret chart values.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	terminal := func(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }
	c := console{
		in: os.Stdin, out: os.Stdout, err: os.Stderr,
		inTerminal: terminal(os.Stdin), outTerminal: terminal(os.Stdout), errTerminal: terminal(os.Stderr),
		size:    func() (width, height int, err error) { return term.GetSize(int(os.Stdout.Fd())) },
		environ: os.Environ(),
		now:     time.Now,
		after:   time.After,
	}
	if c.inTerminal && c.errTerminal {
		c.password = readPassword
	}
	code := run(c, realBackend(), signals, os.Args[1:])
	restoreTerminal() // restore the terminal if a signal interrupted a passphrase prompt
	os.Exit(code)
}
