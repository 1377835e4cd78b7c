package provision

import (
	"context"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
)

// removeBrokenSnapshots is a script that repairs images whose unpacked layers are missing on disk.
// It removes each containerd snapshot (an unpacked layer) whose own directory or whose parent's
// directory is missing. containerd then unpacks the layer again from the compressed copy in its
// content store. This also repairs images that kinstall did not import. The script keeps intact
// snapshots and stops no container.
const removeBrokenSnapshots = `snapshots() { ctr -n k8s.io snapshots --snapshotter overlayfs "$@"; }
root=$(` + snapshotRoot + `)
if [ -z "$root" ]; then echo "containerd does not report the directory of its snapshots" >&2; exit 1; fi
[ -d "$root/snapshots" ] || install -d -m 700 "$root/snapshots"
listed=$(snapshots ls)
broken=
for entry in $(printf '%s\n' "$listed" | awk 'NR > 1 { print $NF "/" $1 }'); do
	key=${entry#*/}
	if [ "${entry%%/*}" = Committed ]; then
		# Only a view of a committed snapshot shows its directories.
		snapshots rm kinstall-view 2>/dev/null || true
		mounts=$(snapshots view --target / kinstall-view "$key" 2>&1) || true
	else
		mounts=$(snapshots mounts / "$key" 2>&1) || true
	fi
	for directory in $(printf '%s\n' "$mounts" | tr ' ,:=' '[\n*]' | grep -F "$root/snapshots/" || true); do
		if [ ! -d "$directory" ]; then
			broken="$broken $key"
			break
		fi
	done
done
snapshots rm kinstall-view 2>/dev/null || true
# A snapshot can only be removed after its children.
while [ -n "$broken" ]; do
	left=
	for key in $broken; do snapshots rm "$key" 2>/dev/null || left="$left $key"; done
	if [ "$left" = "$broken" ]; then break; fi
	broken=$left
done
`

// tryRepairedNodes checks the nodes whose image layers this run has repaired. It returns an error
// while a pod on such a node still fails to start because of a missing layer. The kubelet can take
// up to 15 seconds to try the pod again.
func (e clusterChecks) tryRepairedNodes(ctx context.Context, client *cluster.Client) error {
	nodes := e.delta.LayerRepairs()
	if len(nodes) == 0 {
		return nil
	}
	health, err := client.Health(ctx, false)
	for _, s := range health.Sandboxes {
		if slices.Contains(nodes, s.Node) && fact.MissingLayers.MatchString(s.Message) {
			return fmt.Errorf("node %s: pod %s/%s has not started yet: %s", s.Node, s.Namespace, s.Pod, s.Message)
		}
	}
	return err
}
