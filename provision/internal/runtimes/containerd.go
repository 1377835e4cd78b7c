package runtimes

import (
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/shell"
)

type containerd struct{}

// ctr is the prefix of the commands that manage the kubelet's images.
const ctr = "ctr -n k8s.io images "

const snapshotRoot = `ctr plugins ls -d id==overlayfs | sed -n 's/^[[:space:]]*root[[:space:]]*//p'`

func (containerd) Kind() string { return inventory.RuntimeContainerd }
func (containerd) Unit() string { return "containerd.service" }

// Check also verifies that the CRI plugin, which the kubelet uses, has started.
func (containerd) Check() string {
	return `timeout $((10 * ${timeout_factor:-1})) ctr version >/dev/null
state=$(timeout $((10 * ${timeout_factor:-1})) ctr plugins ls | awk '$2 == "cri" || ($1 == "io.containerd.grpc.v1" && $2 == "cri") { print $NF }')
case "$state" in
*error*) echo "containerd's CRI plugin failed to start: $state" >&2; exit 1 ;;
esac
`
}

// Adopt inspects the images that have the wanted name, the name in the archive, or the image ID as
// their name. The CRI plugin gives that third name to every image.
func (containerd) Adopt(name, archived string, digests []string) string {
	return shell.Set("wanted", name, "archived", archived, "id", digests[0], "digests", strings.Join(digests, "\n")) +
		"pin() {\n" + pin(name) + "}\n" + adoptScript
}

// Import uses --sync-fs where it exists, since containerd 2.1. It flushes before a layer is recorded.
func (containerd) Import(name string, archived []string) string {
	script := `case $(ctr images import --help) in
*--sync-fs*) ` + ctr + `import --local --sync-fs "$upload" >/dev/null ;;
*)
	` + ctr + `import --local "$upload" >/dev/null
	sync -f -- "$(` + snapshotRoot + `)"
	;;
esac
`
	if !slices.Contains(archived, name) {
		script += ctr + "tag --force " + shell.Join(archived[0], name) + " >/dev/null\n"
	}
	return script + pin(name) + ctr + "ls | awk -v name=" + shell.Quote(name) + " '$1 == name { print $3 }'\n"
}

// pin returns a script that protects an image from the kubelet's garbage collection. A host without
// access to a registry could not pull a deleted image again.
func pin(name string) string {
	return ctr + "label " + shell.Quote(name) + " io.cri-containerd.pinned=pinned >/dev/null\n"
}

// removeBrokenSnapshots is a script that repairs images whose unpacked layers are missing on disk.
// It removes each containerd snapshot (an unpacked layer) whose own directory or whose parent's
// directory is missing. containerd then unpacks the layer again from the compressed copy in its
// content store. This also repairs images that kinstall did not import. The script keeps intact
// snapshots and stops no container.
//
//go:embed repair_layers.sh
var removeBrokenSnapshots string

func (containerd) RepairLayers() string { return removeBrokenSnapshots }

func (containerd) RemoveImage(name string) string {
	return ctr + "remove " + shell.Quote(name) + " >/dev/null\n"
}

func (containerd) StopPods() string {
	return `running() { ctr -n k8s.io tasks ls | awk '$3 == "RUNNING" { print $1 }'; }
for signal in TERM KILL; do
	for task in $(running); do ctr -n k8s.io tasks kill --signal $signal "$task" >/dev/null 2>&1 || true; done
	waited=0
	while [ -n "$(running)" ] && [ "$waited" -lt 60 ]; do sleep 0.5; waited=$((waited+1)); done
done
left=$(running)
`
}

func (containerd) RemoveContainers(all bool) string {
	return fmt.Sprintf(`for space in $(ctr namespaces ls -q); do
	case $space in k8s.io) ;; *) %t || continue ;; esac
	for task in $(ctr -n "$space" tasks ls -q); do ctr -n "$space" tasks delete --force "$task" >/dev/null 2>&1 || true; done
	for container in $(ctr -n "$space" containers ls -q); do ctr -n "$space" containers delete "$container" >/dev/null 2>&1 || true; done
done
`, all)
}

func (containerd) LimitCommands() string {
	return `ctr() { timeout $((10 * ${timeout_factor:-1})) ctr "$@"; }` + "\n"
}

//go:embed adopt_containerd.sh
var adoptScript string
