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
	names, digests, err := release.ArchiveImages(local)
	if err != nil {
		return fact.Record{}, err
	}
	if len(names) == 0 {
		return fact.Record{}, fmt.Errorf("the archive %s contains no image name", i.Location)
	}
	// Look for the image whatever the plan's action is. The plan also says Create if the runtime was
	// stopped or too slow to list its images, or has the image only under another name.
	if !t.item.Change.RepairsLayers() && len(names) == 1 && len(digests) > 0 {
		if record, err := t.runImport(ctx, adoptScript(i, names[0], digests)); err != nil || record.Content != "" {
			return record, err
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
		b.WriteString(dockerLoad)
		if renamed {
			b.WriteString("docker tag " + shell.Join(names[0], i.Reference) + " >/dev/null\n")
		}
		b.WriteString("docker image inspect --format '{{.Id}}' -- " + shell.Quote(i.Reference) + "\n")
		return b.String()
	}
	b.WriteString(containerdImport)
	if renamed {
		b.WriteString(ctr + "tag --force " + shell.Join(names[0], i.Reference) + " >/dev/null\n")
	}
	b.WriteString(pinScript(i))
	b.WriteString(ctr + "ls | awk -v name=" + shell.Quote(i.Reference) + " '$1 == name { print $3 }'\n")
	return b.String()
}

// These scripts import the archive $upload and flush its layers to disk. Both runtimes record a
// layer as unpacked while its files are still in the page cache. After a power cut, the image would
// look complete but have empty files. containerd 2.1 and later can flush before it records a layer.
const (
	dockerLoad = `docker load --quiet --input "$upload" >/dev/null
sync -f -- "$(docker info --format '{{.DockerRootDir}}')"
`
	containerdImport = `case $(ctr images import --help) in
*--sync-fs*) ` + ctr + `import --local --sync-fs "$upload" >/dev/null ;;
*)
	` + ctr + `import --local "$upload" >/dev/null
	sync -f -- "$(` + snapshotRoot + `)"
	;;
esac
`
	snapshotRoot = `ctr plugins ls -d id==overlayfs | sed -n 's/^[[:space:]]*root[[:space:]]*//p'`
)

// ctr is the prefix of the commands that manage the kubelet's images in containerd.
const ctr = "ctr -n k8s.io images "

// pinScript returns a script that protects an image from the kubelet's garbage collection. A host
// without access to a registry could not pull a deleted image again.
func pinScript(i resource.Image) string {
	return ctr + "label " + shell.Quote(i.Reference) + " io.cri-containerd.pinned=pinned >/dev/null\n"
}

// adoptScript returns a script that looks for a complete copy of an archive's image on the host. If
// there is one, the script names it i.Reference and prints its digest; otherwise it prints nothing.
// The other arguments are the image's name and digests in the archive. Only the digests decide
// whether two images are the same: each is computed from the digests of all layers.
//
// In containerd, the script inspects the images that have the wanted name, the name in the archive,
// or the image ID as their name. The CRI plugin gives that third name to every image.
func adoptScript(i resource.Image, archived string, digests []string) string {
	name := shell.Quote(i.Reference)
	if i.Docker {
		return fmt.Sprintf(`for id in %s; do
	if [ "$(docker image inspect --format '{{.Id}}' -- "$id" 2>/dev/null)" = "$id" ]; then
		docker tag "$id" %s >/dev/null
		echo "$id"
		break
	fi
done
`, shell.Join(digests...), name)
	}
	return fmt.Sprintf(`content() { ctr -n k8s.io content get "$1" 2>/dev/null || true; }
identifies() { grep -q -F -e %[1]s; }
same() { # MEDIA_TYPE DIGEST
	if { echo "$2"; content "$2"; } | identifies; then return; fi
	case $1 in *index* | *list*) ;; *) return 1 ;; esac
	# A pulled image has an index, with one manifest for each platform.
	for manifest in $(content "$2" | grep -o 'sha256:[0-9a-f]*'); do
		if content "$manifest" | identifies; then return; fi
	done
	return 1
}
complete=$(%[2]scheck | awk '$4 == "complete" && $NF == "true" { print $1, $2, $3 }')
for name in %[3]s; do
	found=$(printf '%%s\n' "$complete" | awk -v name="$name" '$1 == name { print $2, $3 }')
	if [ -n "$found" ] && same $found; then
		if [ "$name" != %[4]s ]; then %[2]stag --force "$name" %[4]s >/dev/null; fi
		%[5]s		echo "${found#* }"
		break
	fi
done
`, shell.Quote(strings.Join(digests, "\n")), ctr, shell.Join(i.Reference, archived, digests[0]), name, pinScript(i))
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
	return record, explainImport(err, t.machine.Host.Arch())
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
