// Command kinstall turns an inventory into a highly available Kubernetes
// cluster on machines it reaches over SSH.
//
// The package is wiring only: it reads flags, hands an inventory through
// load, compile, observe, diff (all in survey.go) and apply, and prints. The
// commands are listed in app.go, each has a file. The printed plan comes
// from plan/render, live progress from the package progress beside this one.
// The plan, reports and whatever else was asked for go to standard output;
// diagnostics, errors and notices to standard error. Exit codes are in exit.go.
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

// What the linker is told: -X main.version=1.2.3 -X main.date=2026-03-14, the day of
// the commit.
var version, date string

func main() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(plan.GCPercent)
	}
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // client-go logs the errors that it returns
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
	stopAsking() // a signal may have ended it in the middle of a passphrase
	os.Exit(code)
}
