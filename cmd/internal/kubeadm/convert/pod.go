package convert

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

const (
	apiServer         = "kube-apiserver"
	controllerManager = "kube-controller-manager"
	scheduler         = "kube-scheduler"
	etcd              = "etcd"

	kubeadmPrefix = "kubeadm.kubernetes.io/"
)

// blockOf returns the inventory block of a component.
func blockOf(component string) string {
	return map[string]string{apiServer: "api_server", controllerManager: "controller_manager", scheduler: "scheduler", etcd: "etcd"}[component]
}

func manifestPath(component string) string { return manifestDir + "/" + component + ".yaml" }

// A pod is a static pod's manifest.
type pod struct {
	corev1.Pod
	command []string
	flags   map[string]string
	odd     []string
	mounts  []*mount
}

// A mount is a hostPath volume in a pod's first container.
type mount struct {
	path, hostPath string
	writable       bool
	create         bool
}

func parsePod(content []byte) (*pod, error) {
	p := &pod{}
	if yaml.Unmarshal(content, &p.Pod) != nil || len(p.Spec.Containers) == 0 {
		return nil, errors.New("the file is not the manifest of a pod")
	}
	container := p.Spec.Containers[0]
	for _, word := range slices.Concat(container.Command, container.Args) {
		p.command = append(p.command, strings.ReplaceAll(word, "$$", "$")) // as the kubelet does
	}
	p.flags, p.odd = parseFlags(p.command)
	for _, m := range container.VolumeMounts {
		for _, v := range p.Spec.Volumes {
			if v.Name == m.Name && v.HostPath != nil {
				p.mounts = append(p.mounts, &mount{
					path: path.Clean(m.MountPath), hostPath: path.Join(v.HostPath.Path, m.SubPath), writable: !m.ReadOnly,
					create: v.HostPath.Type != nil && *v.HostPath.Type == corev1.HostPathDirectoryOrCreate,
				})
			}
		}
	}
	return p, nil
}

func (p *pod) image() string { return p.Spec.Containers[0].Image }

func inTree(name, tree string) bool {
	return name == tree || strings.HasPrefix(name, strings.TrimSuffix(tree, "/")+"/")
}

// resolve returns the mount that provides a path in the pod, and the path on the host. The mount is
// nil if there is none.
func (p *pod) resolve(name string) (found *mount, hostPath string) {
	name = path.Clean(name)
	for _, m := range p.mounts {
		if inTree(name, m.path) && (found == nil || len(m.path) > len(found.path)) {
			found, hostPath = m, path.Join(m.hostPath, strings.TrimPrefix(name, m.path))
		}
	}
	return found, hostPath
}

// readPods reads the static pods of a node, and reports those that kubeadm did not create.
func (c *converter) readPods(n *node) {
	n.pods = map[string]*pod{}
	master := n.exists(manifestPath(apiServer))
	for _, name := range n.stat(manifestDir).Names {
		component, file := strings.TrimSuffix(name, ".yaml"), path.Join(manifestDir, name)
		switch {
		case strings.HasPrefix(name, "."): // the kubelet ignores hidden files
		case master && blockOf(component) != "" && component != name:
			content, _ := n.read(file)
			p, err := parsePod(content)
			if err != nil {
				c.refuse(n, "Repair the file.", "%s: %v.", file, err)
				continue
			}
			n.pods[component] = p
			c.checkPod(n, component, p)
		case n.stat(file).Kind != KindFile:
		case !master:
			c.report(n, "static-pod:"+name, "Run the pod as a DaemonSet, and remove the file.", "%s would stop, because kinstall's kubelets run no static pods on workers.", file)
		default:
			content, _ := n.read(file)
			if p, err := parsePod(content); err == nil && blockOf(p.Name) != "" {
				c.refuse(n, "Move the file out of the directory.", "%s is a second manifest of %s, and the kubelet may run either one.", file, p.Name)
			} else if strings.Contains(string(content), "kube-vip") && n.kubeVIP == "" {
				n.kubeVIP = name
			} else {
				c.report(n, "static-pod:"+name, "Accept this and maintain the file yourself, or run the pod as a DaemonSet.",
					"%s keeps running, but kinstall does not manage it or copy it to new nodes.", file)
			}
		}
	}
	if !n.isMaster() {
		return
	}
	for _, component := range []string{controllerManager, scheduler} {
		if n.pods[component] == nil {
			c.refuse(n, "Recreate it with `kubeadm init phase control-plane`.", "%s does not exist.", manifestPath(component))
		}
	}
}

// checkPod reports the differences between a manifest and kubeadm's template, other than flags,
// hostPath volumes, variables and requests. They come from patches and manual edits.
func (c *converter) checkPod(n *node, component string, p *pod) {
	prefix := blockOf(component)
	c.reportOdd(n, prefix, p.odd)
	c.checkRepository(p.image())
	if !slices.ContainsFunc(n.Commands, func(running []string) bool {
		return len(running) > 0 && len(p.command) > 0 && slices.Equal(running[1:], p.command[1:])
	}) {
		c.refuse(n, "Wait until the kubelet has started the pod, or repair the manifest. Replace each $(VARIABLE) in it with the value.", "No process runs with the flags of %s.", manifestPath(component))
	}
	spec := p.Spec.DeepCopy() // without the fields that envAndRequests converts
	first := &spec.Containers[0]
	first.Env = slices.DeleteFunc(first.Env, isPlainVariable)
	delete(first.Resources.Requests, corev1.ResourceCPU)
	delete(first.Resources.Requests, corev1.ResourceMemory)
	differences := podDifferences(*spec, leaves{
		"hostNetwork": true, "priority": int64(2000001000), "priorityClassName": "system-node-critical",
		at("securityContext", "seccompProfile", "type"):      "RuntimeDefault",
		at("container", "livenessProbe", "failureThreshold"): int64(8), at("container", "livenessProbe", "initialDelaySeconds"): int64(10),
		at("container", "livenessProbe", "periodSeconds"): int64(10), at("container", "livenessProbe", "timeoutSeconds"): int64(15),
		at("container", "readinessProbe", "failureThreshold"): int64(3), at("container", "readinessProbe", "periodSeconds"): int64(1),
		at("container", "readinessProbe", "timeoutSeconds"): int64(15),
	})
	for _, key := range sortedKeys(p.Labels) {
		if key != "component" && key != "tier" {
			differences = append(differences, "labels."+key)
		}
	}
	for _, key := range sortedKeys(p.Annotations) {
		if !strings.HasPrefix(key, kubeadmPrefix) {
			differences = append(differences, "annotations."+key)
		}
	}
	for _, m := range p.Spec.Containers[0].VolumeMounts {
		hostPath := slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name && v.HostPath != nil })
		if !hostPath || m.MountPropagation != nil || m.SubPathExpr != "" {
			differences = append(differences, "volumes."+m.Name)
		}
	}
	for _, field := range differences {
		c.report(n, prefix+"."+field, "Remove it from the manifest, or accept that the takeover removes it.", "%s sets %s, and the inventory has no attribute for it.", manifestPath(component), field)
	}
}

// podDifferences returns the fields of a pod that differ from the given values. The fields of the
// first container are below "container". The function skips the image, the command line, ports,
// volumes, probe addresses and the startup probe. Environment variables are listed as env.NAME.
func podDifferences(spec corev1.PodSpec, usual leaves) []string {
	var fields []string
	if len(spec.Containers) == 0 {
		return []string{"containers"}
	}
	container := spec.Containers[0]
	for _, variable := range container.Env {
		fields = append(fields, "env."+variable.Name)
	}
	for _, other := range spec.Containers[1:] {
		fields = append(fields, "containers."+other.Name)
	}
	spec.Containers, spec.Volumes = nil, nil
	flat := zeroLeaves(map[string]any{"container": container})
	maps.Copy(flat, zeroLeaves(spec))
	for _, skipped := range strings.Fields("name image imagePullPolicy command args env ports volumeMounts startupProbe terminationMessagePath terminationMessagePolicy") {
		flat.cut(at("container", skipped))
	}
	flat.cut(at("container", "livenessProbe", "httpGet"))
	flat.cut(at("container", "readinessProbe", "httpGet"))
	for _, key := range sortedKeys(flat.without(usual)) {
		if fmt.Sprint(flat[key]) != "map[]" {
			fields = append(fields, strings.TrimPrefix(dotted(key), "container."))
		}
	}
	return fields
}

// serverDefaults holds the fields that the API server adds to a pod template.
func serverDefaults() leaves {
	return leaves{"dnsPolicy": "ClusterFirst", "restartPolicy": "Always", "schedulerName": "default-scheduler", "terminationGracePeriodSeconds": int64(30)}
}
