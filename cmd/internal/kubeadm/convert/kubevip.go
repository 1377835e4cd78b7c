package convert

import (
	"bytes"
	_ "embed"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/provision/shell"
)

//go:embed kube-vip-rbac.yaml
var kubeVIPRules []byte

//go:embed check-kube-vip.sh
var kubeVIPCheck []byte

// kubeVIP adds a step that copies kube-vip's static pod to all control-plane nodes, including later
// ones. These have no admin.conf, and nothing renews that of kubeadm. The pod therefore gets the
// controller manager's kubeconfig, and an add-on grants that user what kube-vip needs.
func (c *converter) kubeVIP() {
	i := slices.IndexFunc(c.masters, func(n *node) bool { return n.kubeVIP != "" })
	if i < 0 {
		return
	}
	file := c.masters[i].kubeVIP
	manifest, secret := portableKubeVIP(c.masters[i])
	if manifest == nil || slices.ContainsFunc(c.masters, func(n *node) bool {
		other, _ := portableKubeVIP(n)
		return n.kubeVIP != file || !bytes.Equal(other, manifest)
	}) {
		for _, n := range c.masters {
			if n.kubeVIP != "" {
				c.report(n, "static-pod:"+n.kubeVIP, "Give all control-plane nodes the same manifest, which mounts only admin.conf. Or accept this, and maintain the file yourself.",
					"%s/%s (kube-vip) keeps running, but kinstall does not manage it, copy it to new nodes, or renew the kubeconfig that it mounts.", manifestDir, n.kubeVIP)
			}
		}
		return
	}
	c.tree.child("addon", "kube-vip").set("manifests", []string{c.save("kube-vip-rbac.yaml", kubeVIPRules, false)})
	step := c.tree.child("step", "kube-vip")
	step.set("roles", []string{"control-plane"})
	step.set("after", "addons")
	if secret {
		step.set("mode", "0600")
	}
	const script = "/etc/kubernetes/check-kube-vip.sh"
	step.set("files", map[string]string{manifestDir + "/" + file: c.save(file, manifest, secret), script: c.save(path.Base(script), kubeVIPCheck, false)})
	run := "sh " + script
	if host, port := c.controlPlaneEndpoint(); host != "" {
		run += " " + shell.Quote(host) + " " + shell.Quote(port)
	}
	step.set("run", run)
	c.note("The step \"kube-vip\" copies kube-vip to all control-plane nodes, with the controller manager's kubeconfig in place of admin.conf. kube-vip restarts at the end of the takeover, so its addresses are unavailable for a few seconds. The step then checks that kube-vip runs.")
}

// portableKubeVIP returns a node's manifest of kube-vip with the controller manager's kubeconfig. It
// returns nil if the pod needs any other file of the host than kubeadm's kubeconfig and /etc/hosts.
func portableKubeVIP(n *node) (manifest []byte, secret bool) {
	content, _ := n.read(manifestDir + "/" + n.kubeVIP)
	p, err := parsePod(content)
	if err != nil || len(p.Spec.Containers) != 1 {
		return nil, false
	}
	replaced := false
	for _, v := range p.Spec.Volumes {
		switch {
		case v.HostPath == nil || v.HostPath.Path == "/etc/hosts":
		case v.HostPath.Path == adminConfig || v.HostPath.Path == "/etc/kubernetes/super-admin.conf":
			*v.HostPath, replaced = corev1.HostPathVolumeSource{Path: "/etc/kubernetes/controller-manager.conf", Type: new(corev1.HostPathFile)}, true
		default:
			return nil, false
		}
	}
	// The kubeconfig names its certificate by path. Only a directory's mount shows a renewed file.
	const volume = "kinstall-pki"
	container := &p.Spec.Containers[0]
	container.VolumeMounts = append(container.VolumeMounts, corev1.VolumeMount{Name: volume, MountPath: pkiDir, ReadOnly: true})
	p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Name: volume, VolumeSource: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: pkiDir}}})
	if manifest, err = yaml.Marshal(p.Pod); err != nil || !replaced {
		return nil, false
	}
	return manifest, slices.ContainsFunc(container.Env, func(v corev1.EnvVar) bool {
		return v.Value != "" && (v.Name == "bgp_peers" || v.Name == "bgp_peerpass" || redact.IsSecret(v.Value, v.Name))
	})
}
