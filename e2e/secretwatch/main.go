// Command secretwatch looks for exposed secrets until its standard input is closed. It reports a
// file that contains a secret if users other than the owner can read the file, even briefly. It
// also samples the arguments and environments of all processes.
//
// The first line of input is a Request, so that no secret appears in the command's own arguments.
// At the end of input, the command prints a Report. Both are JSON.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"
)

// Request specifies the secrets and where to look for them.
type Request struct {
	// Directories are watched recursively, including new subdirectories.
	Directories []string `json:"directories"`
	// The field Except lists the directories that are not watched.
	Except []string `json:"except"`
	// Secrets are strings that must not appear in a file that other users can read.
	Secrets []string `json:"secrets"`
}

// Report is the result of a run.
type Report struct {
	// The field Readable lists the files that exposed a secret, with their mode at the time:
	// "/etc/a.key (0644)".
	Readable []string `json:"readable"`
	// The field Processes lists the arguments and environment variables of all processes, without
	// duplicates.
	Processes []string `json:"processes"`
	// Files is the number of file checks. Samples is the number of scans of all processes.
	Files   int `json:"files"`
	Samples int `json:"samples"`
	// Errors lists the errors that prevented a check.
	Errors []string `json:"errors"`
}

// mostRead is the maximum number of bytes searched in each file.
const mostRead = 1 << 20

// pause is the time between two scans of all processes.
const pause = 5 * time.Millisecond

func main() {
	if err := run(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "secretwatch:", err)
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer) error {
	reader := bufio.NewReader(in)
	line, err := reader.ReadBytes('\n')
	if err != nil {
		return err
	}
	var request Request
	if err := json.Unmarshal(line, &request); err != nil {
		return err
	}
	w, err := newWatch(request)
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "watching")
	ended := make(chan struct{})
	var group sync.WaitGroup
	group.Go(func() { w.files(ended) })
	group.Go(func() { w.processes(ended) })
	_, err = io.Copy(io.Discard, reader)
	close(ended)
	group.Wait()
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(w.result())
}

type watch struct {
	request  Request
	notifier *fsnotify.Watcher

	mu       sync.Mutex
	report   Report
	readable map[string]bool
	seen     map[string]bool
}

func newWatch(request Request) (*watch, error) {
	notifier, err := fsnotify.NewBufferedWatcher(4096)
	if err != nil {
		return nil, err
	}
	w := &watch{request: request, notifier: notifier, readable: map[string]bool{}, seen: map[string]bool{}}
	for _, dir := range request.Directories {
		w.below(dir)
	}
	return w, nil
}

// The method "below" starts watching a directory and its subdirectories, and checks the files that
// are already there.
func (w *watch) below(dir string) {
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case os.IsNotExist(err): // removed in the meantime
			return nil
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(w.request.Except, path):
			return fs.SkipDir
		case entry.IsDir():
			if err := w.notifier.Add(path); err != nil && !os.IsNotExist(err) {
				return err
			}
		default:
			w.look(path)
		}
		return nil
	})
	if err != nil {
		w.failed(err)
	}
}

func (w *watch) failed(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.report.Errors = append(w.report.Errors, err.Error())
}

// The files method checks each file when it is created or written, or when its mode changes.
func (w *watch) files(ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case err := <-w.notifier.Errors:
			w.failed(err)
		case event := <-w.notifier.Events:
			if event.Has(fsnotify.Remove) || event.Has(fsnotify.Rename) {
				continue
			}
			if info, err := os.Lstat(event.Name); err == nil && info.IsDir() && event.Has(fsnotify.Create) {
				w.below(event.Name)
				continue
			}
			w.look(event.Name)
		}
	}
}

// The look method searches a file for secrets if other users can read it.
func (w *watch) look(path string) {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	w.mu.Lock()
	w.report.Files++
	w.mu.Unlock()
	if info.Mode().Perm()&0o077 == 0 {
		return
	}
	file, err := os.Open(path)
	if err != nil {
		return // removed in the meantime
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, mostRead))
	if err != nil {
		w.failed(err)
		return
	}
	for _, secret := range w.request.Secrets {
		if bytes.Contains(content, []byte(secret)) {
			w.mu.Lock()
			w.readable[fmt.Sprintf("%s (%04o)", path, info.Mode().Perm())] = true
			w.mu.Unlock()
		}
	}
}

// The processes method repeatedly records the arguments and environments of all processes.
func (w *watch) processes(ended <-chan struct{}) {
	for {
		entries, err := os.ReadDir("/proc")
		if err != nil {
			w.failed(err)
		}
		for _, entry := range entries {
			if _, err := strconv.Atoi(entry.Name()); err != nil {
				continue
			}
			for _, name := range []string{"cmdline", "environ"} {
				content, err := os.ReadFile(filepath.Join("/proc", entry.Name(), name))
				if err != nil {
					continue // the process has exited, or is a kernel thread
				}
				w.remember(content)
			}
		}
		w.mu.Lock()
		w.report.Samples++
		w.mu.Unlock()
		select {
		case <-ended:
			return
		case <-time.After(pause):
		}
	}
}

func (w *watch) remember(content []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for word := range bytes.SplitSeq(content, []byte{0}) {
		if len(word) > 0 && !w.seen[string(word)] {
			w.seen[string(word)] = true
		}
	}
}

func (w *watch) result() Report {
	w.mu.Lock()
	defer w.mu.Unlock()
	report := w.report
	for path := range w.readable {
		report.Readable = append(report.Readable, path)
	}
	for word := range w.seen {
		report.Processes = append(report.Processes, word)
	}
	slices.Sort(report.Readable)
	slices.Sort(report.Processes)
	return report
}
