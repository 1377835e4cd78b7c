// Command testreport runs `go test` with its arguments. With KINSTALL_E2E=required, as in CI, it fails
// if a test is skipped for a reason that is not in its list.
//
// With -record, it saves each result, leaves out the tests that have passed before, and succeeds even if
// a test fails. A last call without arguments prints the summary, and fails unless all tests have passed.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"
)

// acceptedSkips lists the only reasons for which CI may skip a test.
var acceptedSkips = regexp.MustCompile(strings.Join([]string{
	`part of make `,            // it belongs to a longer target
	`run by Test`,              // it is the child process of another test
	`this kernel has IPVS`,     // it tests a kernel without IPVS
	`-update writes the lists`, // it generates files for `make minor`
	`KINSTALL_CHARTS names no`, // it tests charts that the contributor supplies
}, "|"))

type options struct {
	verbose                bool
	record, target, commit string
	expected               string
}

func main() {
	var o options
	flag.BoolVar(&o.verbose, "v", false, "print the output of all tests, not only of those that fail")
	flag.StringVar(&o.record, "record", "", "the `file` with the results of a long run")
	flag.StringVar(&o.target, "target", "", "the make target, for the record")
	flag.StringVar(&o.commit, "commit", "", "the commit, for the record")
	flag.StringVar(&o.expected, "expected", "", "the `targets` that the summary needs results of")
	flag.Parse()
	if err := o.run(flag.Args(), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func (o options) run(args []string, out io.Writer) error {
	r, err := readRecord(o.record)
	if err != nil {
		return err
	}
	if len(args) > 0 {
		return o.test(r, args, out)
	}
	if !r.summarize(out, strings.Fields(o.expected)) {
		return fmt.Errorf("not all tests have passed. Run the target again to continue, or remove %s to start over", o.record)
	}
	return nil
}

func (o options) test(r *record, args []string, out io.Writer) error {
	packages := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return !strings.HasPrefix(arg, "./") })
	// The other arguments may differ at the commit that continues the run.
	command := o.target + " " + strings.Join(packages[:min(1, len(packages))], "")
	passed := r.passed(command)
	if slices.Contains(passed, "") {
		fmt.Fprintf(out, "%s has passed before\n", command)
		return nil
	}
	// -skip can't tell two packages' tests of the same name apart.
	if len(passed) > 0 && !r.failedOutsideTests(command) && len(packages) == 1 && !strings.HasSuffix(packages[0], "...") {
		args = append([]string{"-skip", "^(" + strings.Join(passed, "|") + ")$"}, args...)
	}
	test, started := exec.Command("go", append([]string{"test", "-json"}, args...)...), time.Now()
	test.Stderr = os.Stderr
	events, err := test.StdoutPipe()
	if err == nil {
		err = test.Start()
	}
	if err != nil {
		return err
	}
	var unsaved error
	results := len(passed)
	save := func(one result) {
		results++
		one.Command, one.Commit = command, o.commit
		unsaved = cmp.Or(unsaved, r.add(one))
	}
	skipped, err := o.report(events, out, save)
	if err != nil {
		return err
	}
	whole := result{Result: "pass", Seconds: time.Since(started).Seconds()}
	if len(skipped) > 0 && os.Getenv("KINSTALL_TESTS") == "" { // the first level uses only what the computer has
		fmt.Fprintln(out, "Left out the tests that are slow, or need root or other programs. To run them too: sudo make test-lab")
		skipped = nil
	} else if len(skipped) > 0 {
		fmt.Fprintf(out, "These tests were skipped without an accepted reason:\n%s", strings.Join(skipped, ""))
		whole.Result = "skip"
	}
	if err = test.Wait(); err == nil && results == 0 && o.record != "" {
		fmt.Fprintln(out, "No test has run.")
		whole.Result = "skip"
	} else if err != nil {
		whole.Result = "fail"
	} else if len(skipped) > 0 && os.Getenv("KINSTALL_E2E") == "required" {
		err = errors.New("KINSTALL_E2E requires all tests")
	}
	if save(whole); o.record != "" {
		return unsaved
	}
	return err
}

// report prints the events, and saves the results of top-level tests. It returns the output of each test
// that must not be skipped.
func (o options) report(events io.Reader, out io.Writer, save func(result)) (skipped []string, err error) {
	incomplete := map[subject]bool{}          // it or a subtest must not be skipped
	running := map[string]map[string]string{} // the output so far, by package and test
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 1<<24)
	for lines.Scan() {
		var e struct {
			Action, Package, Test, Output string
			Elapsed                       float64
		}
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			e.Output = lines.Text() + "\n"
		}
		if running[e.Package] == nil {
			running[e.Package] = map[string]string{}
		}
		tests := running[e.Package]
		if o.verbose || e.Test == "" && e.Output != "PASS\n" {
			fmt.Fprint(out, e.Output)
		}
		top, _, _ := strings.Cut(e.Test, "/")
		test := subject{Package: e.Package, Test: top}
		switch {
		case e.Test == "" && e.Action == "fail": // after a panic or a timeout, tests end without an event
			for name, output := range tests {
				if !o.verbose {
					fmt.Fprint(out, output)
				}
				if !strings.Contains(name, "/") {
					save(result{subject: subject{Package: e.Package, Test: name}, Result: "fail"})
				}
			}
		case e.Test == "":
		case e.Action == "fail" && !o.verbose:
			fmt.Fprint(out, tests[e.Test])
		case e.Action == "skip" && !o.accepts(tests[e.Test]):
			skipped, incomplete[test] = append(skipped, e.Package+"\n"+tests[e.Test]), true
		default:
			tests[e.Test] += e.Output
		}
		if e.Test == "" || e.Action != "pass" && e.Action != "fail" && e.Action != "skip" {
			continue
		}
		delete(tests, e.Test)
		if e.Action == "pass" && incomplete[test] {
			e.Action = "skip"
		}
		if e.Test == top && (e.Action != "skip" || incomplete[test]) {
			save(result{subject: test, Result: e.Action, Seconds: e.Elapsed})
		}
	}
	return skipped, lines.Err()
}

// accepts reports whether a test may be skipped with this output.
func (o options) accepts(output string) bool {
	return acceptedSkips.MatchString(output) && !strings.Contains(output, "part of make "+o.target+"\n") && !strings.Contains(output, "part of make test-lab")
}
