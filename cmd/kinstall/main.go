// Command kinstall installs a highly available Kubernetes cluster from an inventory, on machines
// that it reaches over SSH.
//
// This package parses flags, calls the packages that do the work, and prints the results. app.go
// lists the commands, and each command has its own file. Package pipeline loads the inventory,
// compiles it, reads the state of the hosts and computes the changes. Package plan/render prints the
// plan, and package progress shows the progress of an apply.
//
// Plans, reports and other requested output go to standard output. Diagnostics, errors and notices
// go to standard error. Package exit has the exit codes.
package main

import (
	"log/slog"
	"os"
	"os/signal"
	"os/user"
	"runtime/debug"
	"syscall"

	"k8s.io/klog/v2"

	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/cmd/internal/terminal"
	"github.com/kinstall/kinstall/plan"
)

// Set by the linker: -X main.version=1.2.3 -X main.date=2026-03-14 (the commit date).
var version, date string

func main() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(plan.GCPercent)
	}
	if me, err := user.Current(); err == nil && os.Getenv("HOME") == "" { // as in a systemd service without User=
		_ = os.Setenv("HOME", me.HomeDir)
	}
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // Discard client-go's log, which repeats the errors that it returns.
	slog.SetDefault(slog.New(slog.DiscardHandler))    // Discard Helm's log, which may quote secret chart values.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(terminal.System(), backend{pipeline.Real(), bundleReleases}, signals, os.Args[1:])
	terminal.Restore() // restore the terminal if a signal interrupted a passphrase prompt
	os.Exit(code)
}
