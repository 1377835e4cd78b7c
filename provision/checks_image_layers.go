package provision

import (
	"context"
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
)

// removeBrokenSnapshots removes each containerd snapshot whose own directory or parent directory is
// missing. containerd keeps the compressed layers in its content store, and unpacks an image again
// if its snapshots are not listed. The script therefore also repairs images that kinstall did not
// import. It keeps intact snapshots and stops no container.
const removeBrokenSnapshots = `snapshots() { ctr -n k8s.io snapshots --snapshotter overlayfs "$@"; }
root=$(ctr plugins ls -d id==overlayfs | sed -n 's/^[[:space:]]*root[[:space:]]*//p')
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

// tryRepairedNodes returns an error while a pod on a repaired node still fails with a missing image
// layer. The kubelet needs up to 15 seconds to retry.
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
