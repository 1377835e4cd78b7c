package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// ErrStale means that a step failed because someone else changed the host after the plan.
var ErrStale = errors.New("changed on the host since it was planned; plan again")

// ExitStale is a script's exit code for ErrStale. See the function "planned" in header.sh.
const ExitStale = 97

// FileWrite is one file to be written atomically.
type FileWrite struct {
	Label   string
	Path    string
	Content []byte
	Own     resource.Ownership
	// Before is the SHA-256 that the file must currently have, or "" if it must not exist. It is
	// ignored if AnyBefore is set.
	Before    string
	AnyBefore bool
	// First and Then are scripts that run before and after the file is moved into place.
	First, Then string
	// Renew is a script that updates a running service. The script must first call the shell
	// function "place", which installs the new file at its final path.
	Renew string
	// Test is the configuration test that the new file must pass before it is installed. See
	// resource.File.Test.
	Test resource.ConfigTest
	// LikeBefore keeps the owner and mode of the file that is replaced.
	LikeBefore bool
}

// GuardScript returns a script that checks that a file has not changed since the plan.
func GuardScript(file, before string) string { return guardEither(file, before, before) }

// guardEither is like GuardScript, but also accepts a file that already has the wanted digest.
func guardEither(file, before, wanted string) string {
	return "planned " + shell.Join(file, before, wanted) + "\n"
}

// PlaceScript returns a script that writes a file atomically. The script creates a private
// temporary file, sets its owner and mode, syncs it and renames it to the final path. The second
// argument is not the file's data, but a shell command that prints the data.
func PlaceScript(w FileWrite, content string) string {
	var b strings.Builder
	b.WriteString(w.First)
	file, dir := shell.Quote(w.Path), shell.Quote(path.Dir(w.Path))
	fmt.Fprintf(&b, "directory %s\n", dir)
	fmt.Fprintf(&b, "temporary %s; tmp=$made\n%s > \"$tmp\"\n", shell.Quote(StagingDirectory(w.Path)), content)
	mode := fmt.Sprintf("%04o", w.Own.Mode)
	switch owner := w.Own.Owner + ":" + w.Own.Group; {
	case w.LikeBefore:
		fmt.Fprintf(&b, "if [ -e %[1]s ]; then chown --reference=%[1]s -- \"$tmp\"; mode=$(stat -c %%a -- %[1]s); else mode=0644; fi\n", file)
		mode = `"$mode"`
	case owner == "root:root": // the script runs as root, but a setgid directory may set another group
		b.WriteString("[ -O \"$tmp\" ] && [ -G \"$tmp\" ] || chown -- root:root \"$tmp\"\n")
	default:
		fmt.Fprintf(&b, "chown -- %s \"$tmp\"\n", shell.Quote(owner))
	}
	if test := testScript(w); test != "" {
		fmt.Fprintf(&b, "chmod -- %s \"$tmp\"\n%s", mode, test)
	}
	fmt.Fprintf(&b, "put %s %s %s\n", file, mode, resource.SHA256(w.Content))
	b.WriteString(w.Renew)
	if w.Then != "" {
		b.WriteString("place\n" + w.Then)
	}
	return b.String()
}

// WriteFile writes one file whose content is sent with the script.
func (m *Machine) WriteFile(ctx context.Context, w FileWrite) error {
	return m.Write(ctx, ssh.Command{
		Label:  w.Label,
		Script: ScriptHeader + guards(w) + PlaceScript(w, "sent"),
		Stdin:  w.Content,
		Root:   true,
	})
}

// WriteFiles writes several text files in order with one command. It first checks that none has
// changed since the plan.
func (m *Machine) WriteFiles(ctx context.Context, label string, writes ...FileWrite) error {
	var script strings.Builder
	var payload []byte
	script.WriteString(ScriptHeader + guards(writes...))
	for _, w := range writes {
		payload = append(payload, w.Content...)
		script.WriteString(PlaceScript(w, fmt.Sprintf("lines %d", bytes.Count(w.Content, []byte("\n")))))
	}
	return m.Write(ctx, ssh.Command{Label: label, Script: script.String(), Stdin: payload, Root: true})
}

func guards(writes ...FileWrite) string {
	var b strings.Builder
	for _, w := range writes {
		if !w.AnyBefore {
			b.WriteString(guardEither(w.Path, w.Before, resource.SHA256(w.Content)))
		}
	}
	return b.String()
}

// Write runs a script that writes files. It returns ErrStale if a file has changed since the plan,
// and a *RefusedError if a file fails its configuration test.
func (m *Machine) Write(ctx context.Context, command ssh.Command) error {
	result, err := m.Change(ctx, command)
	var exit *ssh.ExitError
	if !errors.As(err, &exit) {
		return err
	}
	switch exit.ExitCode {
	case exitRefused:
		return parseTestFailure(exit, string(result.Stdout))
	case ExitStale:
		return fmt.Errorf("%s: %s: %s: %w", exit.Host, exit.Command, strings.TrimSpace(string(exit.Stderr)), ErrStale)
	}
	return err
}

// StagingDirectory returns the directory for a file's temporary copy. Normally this is the file's
// own directory, so that the rename is atomic. For static pod manifests it is the parent directory,
// because the kubelet reads every file in the manifest directory.
func StagingDirectory(file string) string {
	dir := path.Dir(file)
	if dir == plan.ManifestDirectory {
		return path.Dir(dir)
	}
	return dir
}
