// Command testreport prints the output of `go test -json` in the usual form. With
// KINSTALL_E2E=required, as in CI, it fails if a test is skipped for a reason that is not in its list.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
)

// acceptedSkips lists the only reasons for which CI may skip a test.
var acceptedSkips = regexp.MustCompile(strings.Join([]string{
	`part of make `,            // it belongs to a longer target
	`run by Test`,              // it is the child process of another test
	`this kernel has IPVS`,     // it tests a kernel without IPVS
	`-update writes the lists`, // it generates files for `make minor`
}, "|"))

func main() {
	verbose := flag.Bool("v", false, "print the output of all tests, not only of those that fail")
	flag.Parse()
	skipped, err := report(os.Stdin, os.Stdout, *verbose)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
	if len(skipped) > 0 {
		fmt.Printf("These tests were skipped without an accepted reason:\n%s", strings.Join(skipped, ""))
		if os.Getenv("KINSTALL_E2E") == "required" {
			os.Exit(1)
		}
	}
}

// report prints the events, and returns the output of each test that must not be skipped.
func report(events io.Reader, out io.Writer, verbose bool) (skipped []string, err error) {
	running := map[string]map[string]string{} // the output so far, by package and test
	lines := bufio.NewScanner(events)
	lines.Buffer(nil, 1<<24)
	for lines.Scan() {
		var e struct{ Action, Package, Test, Output string }
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			e.Output = lines.Text() + "\n"
		}
		if running[e.Package] == nil {
			running[e.Package] = map[string]string{}
		}
		tests := running[e.Package]
		if verbose || e.Test == "" && e.Output != "PASS\n" {
			fmt.Fprint(out, e.Output)
		}
		switch {
		case e.Test == "" && e.Action == "fail" && !verbose: // after a panic or a timeout, tests end without an event
			for _, output := range tests {
				fmt.Fprint(out, output)
			}
		case e.Test == "":
		case e.Action == "fail" && !verbose:
			fmt.Fprint(out, tests[e.Test])
		case e.Action == "skip" && !acceptedSkips.MatchString(tests[e.Test]):
			skipped = append(skipped, e.Package+"\n"+tests[e.Test])
		default:
			tests[e.Test] += e.Output
		}
		if e.Action == "pass" || e.Action == "fail" || e.Action == "skip" {
			delete(tests, e.Test)
		}
	}
	return skipped, lines.Err()
}
