package fleet

import (
	_ "embed"
	"fmt"
	"strconv"
	"strings"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// exitRefused is a script's exit code if a program rejects its new configuration. See RefusedError.
const exitRefused = 96

// testLimit limits a configuration test, in seconds.
const testLimit = 60

// RefusedError reports that a file was not written, because it failed the configuration test of the
// program that reads it. Nothing was changed.
type RefusedError struct {
	Path string
	// Exit has the host and the test's command, exit code and output.
	Exit *ssh.ExitError
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("%s was not changed: %v", e.Path, e.Exit)
}

func (e *RefusedError) Unwrap() error { return e.Exit }

// Hint tells the user what to do.
func (e *RefusedError) Hint() string {
	return fmt.Sprintf("%s and the running services are unchanged; if the cause is in another file, run `%s` on the host", e.Path, e.Exit.Command)
}

// testScript returns a script that runs a program's configuration test on a new file before the
// file is installed. The new file is at $tmp. The script skips the test if the program is not
// installed.
//
// The test runs in a private mount namespace, where the new file is mounted over the real file. The
// program therefore tests its complete configuration, running services never see the new file, and
// no cleanup is needed.
//
// If the real file does not exist yet, the script mounts a tmpfs over the file's directory, and
// copies the directory's content and the new file into the tmpfs. It can still read the hidden
// content because it changes into the directory before mounting.
func testScript(w FileWrite) string {
	words := w.Test.Command()
	if len(words) == 0 {
		return ""
	}
	return fmt.Sprintf(`if command -v %[1]s >/dev/null; then
	code=0
	asked=$(unshare -m -- sh -c %[2]s sh "$tmp" %[3]s timeout --foreground -k 10 %[4]d %[5]s 3>&1) || code=$?
	if [ "$asked" != asked ]; then echo %[3]s": the configuration test could not be run" >&2; exit 1; fi
	if [ "$code" -ne 0 ]; then printf '%%s %%s\n' "$code" %[6]s; exit %[7]d; fi
fi
`, shell.Quote(words[0]), shell.Quote(privateTestScript), shell.Quote(w.Path), testLimit, shell.Join(words...),
		shell.Quote(strings.Join(append([]string{string(w.Test)}, w.Path), " ")), exitRefused)
}

// parseTestFailure parses the output of a failed testScript: the program's exit code, the test's
// name and the path.
func parseTestFailure(exit *ssh.ExitError, stdout string) error {
	code, rest, _ := strings.Cut(strings.TrimSuffix(stdout, "\n"), " ")
	test, file, ok := strings.Cut(rest, " ")
	n, err := strconv.Atoi(code)
	words := resource.ConfigTest(test).Command()
	if !ok || err != nil || len(words) == 0 {
		return exit // another script happened to use the same exit code
	}
	return &RefusedError{Path: file, Exit: &ssh.ExitError{Host: exit.Host, Command: strings.Join(words, " "), ExitCode: n, Stderr: exit.Stderr}}
}

//go:embed configtest.sh
var privateTestScript string
