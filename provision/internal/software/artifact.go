// Package software installs binaries, images and packages on the hosts.
package software

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/internal/transfer"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/shell"
)

// Appliers installs the software of one apply.
type Appliers struct {
	*step.Session
	Files *transfer.Service
	// Repositories holds the bundled package repository of each host. FindRepositories sets it.
	Repositories map[string]transfer.File

	managers sync.Map // the *packageManager of each host
}

// StageArtifact transfers an artifact to a staging directory on the host.
func (ap *Appliers) StageArtifact(ctx context.Context, t *step.Task, a resource.Artifact) (remote string, err error) {
	ctx, cancel := ap.WithStepTimeout(ctx, t)
	defer cancel()
	return ap.Files.Release(ctx, t, transfer.File{Location: a.Location, SHA256: a.SHA256})
}

// queueRenameFunction defines the shell function "bring". That function moves a file to a temporary
// name in its destination directory; the shell function "rename" later gives the file its final
// name. The file is moved and not copied, because a binary can be 100 MB and a move within one file
// system is instant.
const queueRenameFunction = `bring() { # FILE PLACE
	directory "${2%/*}"
	temporary "${2%/*}"
	new=$new$made$nl files=$files$2$nl
	mv -fT -- "$1" "$made"
}
`

// Artifact installs the binaries of a release.
func (ap *Appliers) Artifact(ctx context.Context, t *step.Task, a resource.Artifact) (fact.Record, error) {
	remote := t.Staged
	if remote == "" {
		var err error
		if remote, err = ap.StageArtifact(ctx, t, a); err != nil {
			return fact.Record{}, err
		}
	}
	t.Report("installing")
	var b strings.Builder
	b.WriteString(transfer.VerifyScript(remote, a.SHA256))
	packed := len(a.Members) != 1 || a.Members[0].From != ""
	if packed {
		var members []string
		for _, m := range a.Members {
			members = append(members, m.From)
		}
		// Unpack into a temporary directory next to the upload. If the disk fills up during
		// unpacking, no installed file has been replaced yet.
		b.WriteString("tmp=$(mktemp -d \"${upload%/*}/unpack.XXXXXXXX\")\n")
		fmt.Fprintf(&b, "tar -xf \"$upload\" -C \"$tmp\" --no-same-owner -- %s\nrm -f -- \"$upload\"\ncd \"$tmp\"\n", shell.Join(members...))
	}
	var paths, moves []string
	modes := map[string][]string{} // file paths by mode
	for _, m := range a.Members {
		source, mode := `"$upload"`, fmt.Sprintf("%04o", m.Own().Mode)
		if m.From != "" {
			source = shell.Quote(m.From)
		}
		paths = append(paths, m.To)
		moves = append(moves, fmt.Sprintf("bring %s %s\n", source, shell.Quote(m.To)))
		modes[mode] = append(modes[mode], source)
	}
	for _, mode := range slices.Sorted(maps.Keys(modes)) {
		fmt.Fprintf(&b, "chown -- root:root %[2]s\nchmod -- %[1]s %[2]s\n", mode, strings.Join(modes[mode], " "))
	}
	b.WriteString(queueRenameFunction + strings.Join(moves, "") + "rename\n")
	remember, err := probe.RecordDigests(paths)
	if !packed {
		remember, err = probe.RecordDigest(paths[0], a.SHA256)
	}
	if err != nil {
		return fact.Record{}, err
	}
	b.WriteString(remember)
	printed, err := t.Machine.Output(ctx, t.Label, b.String())
	if err != nil {
		return fact.Record{}, err
	}
	files := map[string]string{}
	for _, line := range strings.Split(strings.TrimSpace(printed), "\n") {
		digest, file, ok := strings.Cut(line, "  ")
		if ok {
			files[file] = digest
		}
	}
	for _, file := range paths {
		if files[file] == "" {
			return fact.Record{}, fmt.Errorf("the host reported no digest for %s", file)
		}
	}
	return fact.Record{Digest: a.SHA256, Version: a.Version, Files: files}, nil
}
