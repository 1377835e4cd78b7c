// Package bundle prepares an air-gapped installation. It builds a repository of distribution
// packages. It then packs that repository and the downloaded release files into one archive.
package bundle

import (
	"bytes"
	"context"
	_ "embed"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/clean"
	"github.com/kinstall/kinstall/plan/distribution"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/shell"
)

//go:embed packages.sh
var packagesScript string

// Machine is a machine that runs the hosts' distribution and can reach its repositories. Its
// package manager resolves dependencies and checks signatures.
type Machine struct {
	System  string // distribution and architecture, as distribution.System formats them
	command string
	release distribution.Release
}

var systemForm = regexp.MustCompile(`^[a-z0-9._-]+$`) // as in os-release(5); used as a file name

// Open detects a machine's distribution. The command parameter is a prefix, such as "ssh
// build-host", that the user provides to run programs on the machine.
func Open(ctx context.Context, command string) (*Machine, error) {
	m := &Machine{command: command}
	var said bytes.Buffer
	if err := m.run(ctx, `. /etc/os-release; echo "$ID/${VERSION_ID-}/${ID_LIKE-}/$(uname -m)"`, &said); err != nil {
		return nil, err
	}
	answer := strings.TrimSpace(said.String())
	words := strings.Split(answer, "/")
	if len(words) != 4 {
		return nil, fmt.Errorf("%s: unexpected output %.80q; the command must pass standard input to sh, like `docker run -i`, and print nothing itself", command, answer)
	}
	host := &fact.Host{OS: words[0], OSVersion: words[1], OSLike: strings.Fields(words[2])}
	architecture := map[string]string{"x86_64": inventory.ArchitectureAMD64, "aarch64": inventory.ArchitectureARM64}[words[3]]
	release, known := distribution.Of(host)
	m.release, m.System = release, distribution.System(host, architecture)
	if !known || architecture == "" || !systemForm.MatchString(m.System) {
		return nil, fmt.Errorf("%s: the machine runs %.80q, but hosts must run %s", command, answer, distribution.Choice())
	}
	return m, nil
}

// Download builds a repository of the packages and all their dependencies, and writes it as a tar
// archive. The output is reproducible. Pass the Debian names of the packages: Download translates
// them for the machine's distribution.
func (m *Machine) Download(ctx context.Context, wanted []string, archive io.Writer) error {
	var names []string
	for _, name := range wanted {
		names = append(names, m.release.Packages(name)...)
	}
	// Leave out kernel packages. They must match the kernel that each host runs, which is not known
	// here.
	names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "kernel-") })
	slices.Sort(names)
	return m.run(ctx, fmt.Sprintf("%s%srepository %s </dev/null", packagesScript, packages.Of(m.release).Download(), shell.Join(slices.Compact(names)...)), archive)
}

// lastLines is the number of output lines shown after a failure.
const lastLines = 8

func (m *Machine) run(ctx context.Context, script string, out io.Writer) error {
	var said bytes.Buffer
	cmd := exec.CommandContext(ctx, "sh", "-c", m.command+" sh")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(script+"\n"), out, &said
	err := cmd.Run()
	if err == nil {
		return nil
	}
	lines := strings.Split(strings.TrimSpace(said.String()), "\n")
	lines = lines[max(0, len(lines)-lastLines):]
	for i := range lines {
		lines[i] = clean.Text(lines[i])
	}
	return fmt.Errorf("%s: %w:\n%s", m.command, err, strings.Join(lines, "\n"))
}
