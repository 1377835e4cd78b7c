package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
)

// applyDrain cordons and drains the node of a host that is being removed. If the drain fails,
// applyDrain uncordons the node, unless the node was already cordoned for another reason.
func applyDrain(ctx context.Context, t *task, d resource.Drain) (fact.Record, error) {
	nodes := t.executor.nodes
	own, err := nodes.cordon(ctx, d.Node, resource.CordonForDeparture)
	if err != nil {
		return fact.Record{}, err
	}
	err = t.executor.drain(ctx, d.Node, t.report)
	if err != nil && own {
		err = errors.Join(err, nodes.uncordon(ctx, d.Node, resource.CordonForDeparture))
	}
	return fact.Record{}, err
}

// removeHost cleans up the state file of a host that was removed from the inventory, if the plan
// could read that file. It deletes the records of cluster-wide resources, such as Kubernetes
// objects.
//
// The control-plane nodes also list the host in their own state files. The executor deletes that
// record afterwards, as it does for every removed resource.
func removeHost(ctx context.Context, t *task, o resource.Orphan) error {
	if !slices.Contains(t.executor.delta.Hosts(), o.Was.Name()) {
		return nil
	}
	m, err := t.executor.Fleet.Connect(ctx, o.Was.Name())
	if err != nil {
		return err
	}
	for id := range m.State.Snapshot().Resources {
		if d, _ := resource.Describe(resource.ID(id).Kind()); d.Scope != resource.ScopeHost {
			m.State.Remove(resource.ID(id))
		}
	}
	return m.Flush(ctx)
}

// These scripts stop the kubelet's containers, with SIGKILL after 30 s, and then unmount the pods'
// volumes.
const (
	stopContainerdPods = `running() { ctr -n k8s.io tasks ls | awk '$3 == "RUNNING" { print $1 }'; }
for signal in TERM KILL; do
	for task in $(running); do ctr -n k8s.io tasks kill --signal $signal "$task" >/dev/null 2>&1 || true; done
	waited=0
	while [ -n "$(running)" ] && [ "$waited" -lt 60 ]; do sleep 0.5; waited=$((waited+1)); done
done
left=$(running)
`
	stopDockerPods = `running() { docker ps --quiet --filter label=io.kubernetes.pod.uid; }
set --
for container in $(running); do set -- "$@" "$container"; done
if [ "$#" -gt 0 ]; then docker stop --time 30 "$@" >/dev/null; fi
left=$(running)
`
	unmountPods = `if [ -n "$left" ]; then echo "containers that did not stop: "$left >&2; exit 1; fi
awk '$2 ~ "^/var/lib/kubelet/pods/" { print $2 }' /proc/mounts | while read -r at; do umount -- "$at" || umount -l -- "$at" || true; done
`
)

// These scripts remove stopped containers. Stopping is not enough: the container runtime keeps the
// processes, files and name of a container until the container is removed.
const (
	removeContainerd = `for space in $(ctr namespaces ls -q); do
	case $space in k8s.io) ;; *) %s || continue ;; esac
	for task in $(ctr -n "$space" tasks ls -q); do ctr -n "$space" tasks delete --force "$task" >/dev/null 2>&1 || true; done
	for container in $(ctr -n "$space" containers ls -q); do ctr -n "$space" containers delete "$container" >/dev/null 2>&1 || true; done
done
`
	removeDocker = `set --
for container in $(docker ps --all --quiet%s); do set -- "$@" "$container"; done
if [ "$#" -gt 0 ]; then docker rm --force --volumes "$@" >/dev/null; fi
`
)

func applyContainers(ctx context.Context, t *task, c resource.Containers) (fact.Record, error) {
	stop, remove := stopContainerdPods, fmt.Sprintf(removeContainerd, strconv.FormatBool(c.All))
	if c.Runtime == plan.DockerUnit {
		stop, remove = stopDockerPods, fmt.Sprintf(removeDocker, " --filter label=io.kubernetes.pod.uid")
		if c.All {
			remove = fmt.Sprintf(removeDocker, "")
		}
	}
	if !c.Removed {
		remove = ""
	}
	return fact.Record{}, t.machine.Script(ctx, t.label(), stop+unmountPods+remove)
}
