package runtimes

import (
	"fmt"
	"slices"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/shell"
)

type docker struct{}

// ofPods selects the kubelet's containers.
const ofPods = " --filter label=io.kubernetes.pod.uid"

func (docker) Kind() string { return inventory.RuntimeDocker }
func (docker) Unit() string { return plan.DockerUnit }

func (docker) Check() string {
	return "timeout $((10 * ${timeout_factor:-1})) docker version --format '{{.Server.Version}}' >/dev/null\n"
}

func (docker) Adopt(name, _ string, digests []string) string {
	return fmt.Sprintf(`for id in %s; do
	if [ "$(docker image inspect --format '{{.Id}}' -- "$id" 2>/dev/null)" = "$id" ]; then
		docker tag "$id" %s >/dev/null
		echo "$id"
		break
	fi
done
`, shell.Join(digests...), shell.Quote(name))
}

func (docker) Import(name string, archived []string) string {
	script := `docker load --quiet --input "$upload" >/dev/null
sync -f -- "$(docker info --format '{{.DockerRootDir}}')"
`
	if !slices.Contains(archived, name) {
		script += "docker tag " + shell.Join(archived[0], name) + " >/dev/null\n"
	}
	return script + "docker image inspect --format '{{.Id}}' -- " + shell.Quote(name) + "\n"
}

// RepairLayers does nothing, because the plan does not check Docker's layers.
func (docker) RepairLayers() string { return "" }

func (docker) RemoveImage(name string) string {
	return fmt.Sprintf("if docker image inspect -- %[1]s >/dev/null 2>&1; then docker image rm --force --no-prune -- %[1]s >/dev/null; fi\n", shell.Quote(name))
}

func (docker) StopPods() string {
	return `running() { docker ps --quiet` + ofPods + `; }
set --
for container in $(running); do set -- "$@" "$container"; done
if [ "$#" -gt 0 ]; then docker stop --time 30 "$@" >/dev/null; fi
left=$(running)
`
}

func (docker) RemoveContainers(all bool) string {
	filter := ofPods
	if all {
		filter = ""
	}
	return `set --
for container in $(docker ps --all --quiet` + filter + `); do set -- "$@" "$container"; done
if [ "$#" -gt 0 ]; then docker rm --force --volumes "$@" >/dev/null; fi
`
}

func (docker) LimitCommands() string {
	return `docker() { timeout $((60 * ${timeout_factor:-1})) docker "$@"; }` + "\n"
}
