package provision

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/probe"
	"github.com/kinstall/kinstall/provision/release"
	"github.com/kinstall/kinstall/provision/shell"
)

// verifyScript refuses and removes an upload whose digest is wrong, and
// removes it in any case when the script ends. OpenSSL uses the processor's instructions
// for SHA-256, which the sha256sum of Debian 12 does not.
func verifyScript(remote, sha256 string) string {
	return fmt.Sprintf(`upload=%[1]s
trap 'if [ -e "$upload" ]; then rm -f -- "$upload"; fi; leave' EXIT
got=$(openssl dgst -sha256 -r <"$upload" 2>/dev/null) || got=$(sha256sum <"$upload")
got=${got%%%% *}
if [ "$got" != %[2]s ]; then echo "the upload has SHA-256 $got, expected "%[2]s"; removed" >&2; exit 1; fi
`, shell.Quote(remote), shell.Quote(sha256))
}

// stageArtifact brings an artifact's file to the host, beside its place.
func (t *task) stageArtifact(ctx context.Context, a resource.Artifact) (remote string, err error) {
	ctx, cancel := t.limited(ctx)
	defer cancel()
	return t.bring(ctx, need{a.Location, a.SHA256})
}

// bringFunction has a file take its place with the next rename. It is moved, as a rule
// within one file system, and not copied: a binary may have a hundred megabytes.
const bringFunction = `bring() { # FILE PLACE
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
	if len(a.Members) != 1 || a.Members[0].From != "" {
		var members []string
		for _, m := range a.Members {
			members = append(members, m.From)
		}
		// Unpacked beside the upload, so that a full disk leaves nothing half
		// in place.
		b.WriteString("tmp=$(mktemp -d \"${upload%/*}/unpack.XXXXXXXX\")\n")
		fmt.Fprintf(&b, "tar -xf \"$upload\" -C \"$tmp\" --no-same-owner -- %s\nrm -f -- \"$upload\"\ncd \"$tmp\"\n", shell.Join(members...))
	}
	var paths, moves []string
	modes := map[string][]string{} // files, by the mode they get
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
	b.WriteString(bringFunction + strings.Join(moves, "") + "rename\n")
	remember, err := probe.RecordDigests(paths)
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
			return fact.Record{}, fmt.Errorf("the host told no digest of %s", file)
		}
	}
	return fact.Record{Digest: a.SHA256, Version: a.Version, Files: files}, nil
}

func applyImage(ctx context.Context, t *task, i resource.Image) (fact.Record, error) {
	local, err := t.executor.Releases.Fetch(ctx, i.Location, i.SHA256, t.transfer("fetching"))
	if err != nil {
		return fact.Record{}, err
	}
	names, err := release.ArchiveTags(local)
	if err != nil {
		return fact.Record{}, err
	}
	if len(names) == 0 {
		return fact.Record{}, fmt.Errorf("the archive %s names no image", i.Location)
	}
	remote, err := t.bring(ctx, need{i.Location, i.SHA256})
	if err != nil {
		return fact.Record{}, err
	}
	t.report("importing")
	return t.imported(ctx, importScript(i, remote, names))
}

// importScript imports an image from an uploaded archive, which has these names for
// it, and prints what the wanted name stands for then.
func importScript(i resource.Image, remote string, names []string) string {
	var b strings.Builder
	b.WriteString(verifyScript(remote, i.SHA256))
	// Release archives carry the architecture in the name.
	renamed := !slices.Contains(names, i.Reference)
	if i.Docker {
		b.WriteString("docker load --quiet --input \"$upload\" >/dev/null\n")
		if renamed {
			b.WriteString("docker tag " + shell.Join(names[0], i.Reference) + " >/dev/null\n")
		}
		b.WriteString("docker image inspect --format '{{.Id}}' -- " + shell.Quote(i.Reference) + "\n")
		return b.String()
	}
	const ctr = "ctr -n k8s.io images "
	b.WriteString(ctr + "import --local \"$upload\" >/dev/null\n")
	if renamed {
		b.WriteString(ctr + "tag --force " + shell.Join(names[0], i.Reference) + " >/dev/null\n")
	}
	// Pinned: the kubelet's garbage collection must not remove what a host
	// without a registry can't fetch again.
	b.WriteString(ctr + "label " + shell.Quote(i.Reference) + " io.cri-containerd.pinned=pinned >/dev/null\n")
	b.WriteString(ctr + "ls | awk -v name=" + shell.Quote(i.Reference) + " '$1 == name { print $3 }'\n")
	return b.String()
}

// imported runs a script that imports an image and prints what its name stands
// for then, and returns what is to be remembered of it.
func (t *task) imported(ctx context.Context, script string) (fact.Record, error) {
	record := t.item.Change.Record
	printed, err := t.machine.Output(ctx, t.label(), script)
	record.Content = ""
	if digest := strings.TrimSpace(printed); strings.HasPrefix(digest, "sha256:") {
		record.Content = digest
	}
	return record, err
}

func removeImage(ctx context.Context, t *task, o resource.Orphan) error {
	// Only the name goes: containers that still run keep the content.
	if t.executor.Fleet.Inventory.Runtime.Kind == inventory.RuntimeDocker {
		name := shell.Quote(o.Was.Name())
		return t.machine.Script(ctx, t.label(), fmt.Sprintf(
			"if docker image inspect -- %[1]s >/dev/null 2>&1; then docker image rm --force --no-prune -- %[1]s >/dev/null; fi\n", name))
	}
	return t.machine.Script(ctx, t.label(), "ctr -n k8s.io images remove "+shell.Quote(o.Was.Name())+" >/dev/null\n")
}
