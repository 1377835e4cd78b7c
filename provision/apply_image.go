package provision

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/release"
	"github.com/kinstall/kinstall/provision/shell"
)

func applyImage(ctx context.Context, t *task, i resource.Image) (fact.Record, error) {
	local, err := t.executor.Releases.Fetch(ctx, i.Location, i.SHA256, t.transferProgress("fetching"))
	if err != nil {
		return fact.Record{}, err
	}
	names, err := release.ArchiveTags(local)
	if err != nil {
		return fact.Record{}, err
	}
	if len(names) == 0 {
		return fact.Record{}, fmt.Errorf("the archive %s contains no image name", i.Location)
	}
	// The action Replace means that the host already has an image with this name. If that image is
	// identical to the image in the archive, only record it and skip the upload.
	if t.item.Change.Action == resource.Replace && !t.item.Change.RepairsLayers() && len(names) == 1 {
		if id := release.ArchiveImageID(local); id != "" {
			if record, err := t.runImport(ctx, adoptScript(i, id)); err != nil || record.Content != "" {
				return record, err
			}
		}
	}
	remote, err := t.transferRelease(ctx, neededRelease{i.Location, i.SHA256})
	if err != nil {
		return fact.Record{}, err
	}
	t.report("importing")
	if t.item.Change.RepairsLayers() {
		return t.runImport(ctx, removeBrokenSnapshots+importScript(i, remote, names))
	}
	return t.runImport(ctx, importScript(i, remote, names))
}

// importScript returns a script that imports an image from an uploaded archive and prints the
// digest of i.Reference. The names parameter lists the image's tags in the archive.
func importScript(i resource.Image, remote string, names []string) string {
	var b strings.Builder
	b.WriteString(verifyScript(remote, i.SHA256))
	// An upstream image archive may use another name, with the architecture in it. The imported
	// image must then be tagged with the desired name.
	renamed := !slices.Contains(names, i.Reference)
	if i.Docker {
		b.WriteString("docker load --quiet --input \"$upload\" >/dev/null\n")
		if renamed {
			b.WriteString("docker tag " + shell.Join(names[0], i.Reference) + " >/dev/null\n")
		}
		b.WriteString("docker image inspect --format '{{.Id}}' -- " + shell.Quote(i.Reference) + "\n")
		return b.String()
	}
	b.WriteString(ctr + "import --local \"$upload\" >/dev/null\n")
	if renamed {
		b.WriteString(ctr + "tag --force " + shell.Join(names[0], i.Reference) + " >/dev/null\n")
	}
	b.WriteString(pinScript(i))
	b.WriteString(ctr + "ls | awk -v name=" + shell.Quote(i.Reference) + " '$1 == name { print $3 }'\n")
	return b.String()
}

// ctr is the prefix of the commands that manage the kubelet's images in containerd.
const ctr = "ctr -n k8s.io images "

// pinScript returns a script that protects an image from the kubelet's garbage collection. A host
// without access to a registry could not pull a deleted image again.
func pinScript(i resource.Image) string {
	return ctr + "label " + shell.Quote(i.Reference) + " io.cri-containerd.pinned=pinned >/dev/null\n"
}

// adoptScript returns a script that checks whether the host already has a complete copy of the
// image i.Reference with the given image ID. If so, the script prints the image's digest; otherwise
// it prints nothing. Comparing the ID is enough, because the ID is computed from the digests of all
// layers.
func adoptScript(i resource.Image, id string) string {
	name := shell.Quote(i.Reference)
	if i.Docker {
		return fmt.Sprintf("docker image inspect --format '{{.Id}}' -- %s | grep -x -F %s || true\n", name, shell.Quote(id))
	}
	return fmt.Sprintf(`digest=$(%scheck | awk -v name=%s '$1 == name && $4 == "complete" && $NF == "true" { print $3 }')
if [ -n "$digest" ] && ctr -n k8s.io content get "$digest" | grep -q -F %s; then
	%s	echo "$digest"
fi
`, ctr, name, shell.Quote(id), pinScript(i))
}

// runImport runs an import script and returns a state record with the digest that the script
// printed.
func (t *task) runImport(ctx context.Context, script string) (fact.Record, error) {
	record := t.item.Change.Record
	printed, err := t.machine.Output(ctx, t.label(), script)
	record.Content = ""
	if digest := strings.TrimSpace(printed); strings.HasPrefix(digest, "sha256:") {
		record.Content = digest
	}
	return record, err
}

func removeImage(ctx context.Context, t *task, o resource.Orphan) error {
	// Remove only the image's tag. Running containers can still use the image's layers.
	if t.executor.Fleet.Inventory.Runtime.Kind == inventory.RuntimeDocker {
		name := shell.Quote(o.Was.Name())
		return t.machine.Script(ctx, t.label(), fmt.Sprintf(
			"if docker image inspect -- %[1]s >/dev/null 2>&1; then docker image rm --force --no-prune -- %[1]s >/dev/null; fi\n", name))
	}
	return t.machine.Script(ctx, t.label(), "ctr -n k8s.io images remove "+shell.Quote(o.Was.Name())+" >/dev/null\n")
}
