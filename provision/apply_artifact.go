package provision

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/shell"
)

// verifyScript returns a script that fails if the uploaded file has the wrong digest. The file is
// always removed when the script exits. The script prefers OpenSSL to sha256sum for speed: OpenSSL
// uses the CPU's SHA-256 instructions, and sha256sum on Debian 12 does not.
func verifyScript(remote, sha256 string) string {
	return fmt.Sprintf(`upload=%[1]s
trap 'if [ -e "$upload" ]; then rm -f -- "$upload"; fi; leave' EXIT
got=$(openssl dgst -sha256 -r <"$upload" 2>/dev/null) || got=$(sha256sum <"$upload")
got=${got%%%% *}
if [ "$got" != %[2]s ]; then echo "the upload has SHA-256 $got, expected "%[2]s"; removed" >&2; exit 1; fi
`, shell.Quote(remote), shell.Quote(sha256))
}

// stageArtifact transfers an artifact to a staging directory on the host.
func (t *task) stageArtifact(ctx context.Context, a resource.Artifact) (remote string, err error) {
	ctx, cancel := t.withStepTimeout(ctx)
	defer cancel()
	return t.transferRelease(ctx, neededRelease{a.Location, a.SHA256})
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

func applyArtifact(ctx context.Context, t *task, a resource.Artifact) (fact.Record, error) {
	remote := t.staged
	if remote == "" {
		var err error
		if remote, err = t.stageArtifact(ctx, a); err != nil {
			return fact.Record{}, err
		}
	}
	t.report("installing")
	var b strings.Builder
	b.WriteString(verifyScript(remote, a.SHA256))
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
	printed, err := t.machine.Output(ctx, t.label(), b.String())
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
