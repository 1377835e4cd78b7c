package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/internal/english"
)

// subject is a top-level test. Without Package and Test, it is a whole `go test` command.
type subject struct{ Command, Package, Test string }

// result is one line of a record.
type result struct {
	subject
	Result  string // pass, fail or skip
	Seconds float64
	Commit  string
}

// record is the file with the results of a long run, oldest first.
type record struct {
	path    string
	results []result
}

func readRecord(path string) (*record, error) {
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	r := &record{path: path}
	for line := range bytes.Lines(content) {
		var one result
		if json.Unmarshal(line, &one) == nil { // a power failure can leave half a line, whose test runs again
			r.results = append(r.results, one)
		}
	}
	if whole := bytes.LastIndexByte(content, '\n') + 1; whole < len(content) {
		return r, os.Truncate(path, int64(whole))
	}
	return r, nil
}

// add writes a result at once, because the run may be stopped. It does nothing if there is no path.
func (r *record) add(one result) error {
	if r.path == "" {
		return nil
	}
	file, err := os.OpenFile(r.path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(file).Encode(one), file.Close())
}

// latest returns the last result of each subject.
func (r *record) latest() (results []result) {
	seen := map[subject]bool{}
	for _, one := range slices.Backward(r.results) {
		if !seen[one.subject] {
			seen[one.subject], results = true, append(results, one)
		}
	}
	slices.Reverse(results)
	return results
}

// passed returns the tests of a command that have passed. It includes "" if the whole command has.
func (r *record) passed(command string) (tests []string) {
	for _, one := range r.latest() {
		if one.Command == command && one.Result == "pass" {
			tests = append(tests, one.Test)
		}
	}
	return tests
}

// failedOutsideTests reports whether a command has failed although none of its tests did. It could pass
// merely because its tests are left out.
func (r *record) failedOutsideTests(command string) bool {
	outside, inside := false, false
	for _, one := range r.results {
		if failed := one.Result == "fail"; one.Command == command && one.Test == "" {
			outside, inside = failed && !inside, false
		} else if one.Command == command {
			inside = inside || failed
		}
	}
	return outside
}

// summarize prints what needs attention, and reports whether all commands have passed.
func (r *record) summarize(out io.Writer, targets []string) (ok bool) {
	failed := map[subject]bool{}
	for _, one := range r.results {
		failed[one.subject] = failed[one.subject] || one.Result == "fail"
	}
	var commits []string
	passed, open := 0, 0
	for _, one := range r.latest() {
		verdict := strings.ToUpper(one.Result)
		switch {
		case one.Result != "pass" && slices.Contains(r.passed(one.Command), ""):
			continue // the test was renamed or removed
		case one.Result != "pass":
			open++
		case one.Test == "":
			continue
		default:
			if passed++; !slices.Contains(commits, one.Commit) {
				commits = append(commits, one.Commit)
			}
			if !failed[one.subject] {
				continue
			}
			verdict = "passed only on a later try"
		}
		name, _, _ := strings.Cut(one.Command, " ")
		if one.Test != "" {
			name += " " + one.Test + " in " + one.Package
		}
		fmt.Fprintf(out, "%s: %s (%s, at %s)\n", verdict, name, time.Duration(one.Seconds)*time.Second, one.Commit)
	}
	for _, one := range r.results { // those of an earlier run with other targets
		target, _, _ := strings.Cut(one.Command, " ")
		targets = append(targets, target)
	}
	for _, target := range slices.Compact(slices.Sorted(slices.Values(targets))) {
		if !slices.ContainsFunc(r.results, func(one result) bool { return one.Test == "" && strings.HasPrefix(one.Command, target+" ") }) {
			fmt.Fprintf(out, "NOT RUN: %s\n", target)
			open++
		}
	}
	fmt.Fprintf(out, "%s passed, at %s.\n", english.Agree(passed, "test has", "tests have"), cmp.Or(strings.Join(commits, ", "), "any commit"))
	return open == 0 && passed > 0
}
