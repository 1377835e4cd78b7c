package hostapply

import (
	"context"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/runtimes"
	"github.com/kinstall/kinstall/provision/internal/step"
)

// unmountPods follows Runtime.StopPods.
const unmountPods = `if [ -n "$left" ]; then echo "containers that did not stop: "$left >&2; exit 1; fi
awk '$2 ~ "^/var/lib/kubelet/pods/" { print $2 }' /proc/mounts | while read -r at; do umount -- "$at" || umount -l -- "$at" || true; done
`

// Containers stops the kubelet's containers and unmounts the pods' volumes. It may also remove the
// containers, because the runtime keeps their processes, files and names until then.
func Containers(ctx context.Context, t *step.Task, c resource.Containers) (fact.Record, error) {
	runtime := runtimes.Of(c.Runtime)
	script := runtime.StopPods() + unmountPods
	if c.Removed {
		script += runtime.RemoveContainers(c.All)
	}
	return fact.Record{}, t.Machine.Script(ctx, t.Label, script)
}
