package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/render"
)

// maxPanicLength limits the printed length of a panic value, in characters. The value may contain text
// from a host or an inventory.
const maxPanicLength = 200

// printPanic reports a panic in one line, with the path of its trace file.
func (a *app) printPanic(p *panics.Error) {
	text, _, _ := strings.Cut(strings.TrimSpace(fmt.Sprint(p.Value)), "\n")
	if runes := []rune(text); len(runes) > maxPanicLength {
		text = string(runes[:maxPanicLength]) + "…"
	}
	where := "the stack trace is in "
	path, err := a.writeTrace(p)
	if err != nil {
		where, path = "the stack trace could not be written: ", err.Error()
	}
	a.printNotice("Error: internal error in kinstall, not caused by the inventory or a host: " + render.Clean(text) + "; " + where + render.Clean(path))
}

// The fault method handles a panic in a background goroutine: it tells the run function to end the
// program. If the program continued, other goroutines might wait forever for the failed goroutine.
func (a *app) fault(p *panics.Error) {
	select {
	case a.onPanic <- p:
	default: // another panic is already queued
	}
}

// The crash method reports a panic of a background goroutine.
func (a *app) crash(p *panics.Error) {
	a.mu.Lock()
	stepsRunning := a.phase == applying
	a.phase, a.notice = exited, nil // bypass the progress display
	a.mu.Unlock()
	if stepsRunning {
		a.printNotice("Running steps may be incomplete; the next apply detects and completes them.")
	}
	a.printPanic(p)
}

// writeTrace writes the panic and its stack trace to a new file that only the user can read. The
// file is in the cache directory or, if that fails, in the temporary directory. The file does not
// include the command line, because -var values may be secret.
func (a *app) writeTrace(p *panics.Error) (path string, err error) {
	var file *os.File
	for _, dir := range a.crashDirs() {
		if err = os.MkdirAll(dir, 0o700); err != nil {
			continue
		}
		if file, err = os.CreateTemp(dir, "kinstall-crash-*.txt"); err == nil {
			break
		}
	}
	if file == nil {
		return "", err
	}
	_, err = fmt.Fprintf(file, "kinstall %s, %s, %s/%s\n%s\n\npanic: %v\n\n%s", version, runtime.Version(), runtime.GOOS, runtime.GOARCH,
		a.Now().UTC().Format(time.RFC3339), p.Value, p.Stack)
	if closed := file.Close(); err == nil {
		err = closed
	}
	return file.Name(), err
}

// crashDirs returns the directories for trace files, in order of preference.
func (a *app) crashDirs() []string {
	var dirs []string
	if cache := a.Getenv("XDG_CACHE_HOME"); filepath.IsAbs(cache) {
		dirs = append(dirs, filepath.Join(cache, "kinstall"))
	} else if home := a.Getenv("HOME"); filepath.IsAbs(home) {
		dirs = append(dirs, filepath.Join(home, ".cache", "kinstall"))
	}
	return append(dirs, os.TempDir())
}
