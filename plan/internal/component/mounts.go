package component

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/internal/redact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// redHatTrustStore lists the additional directories that pods must mount to read the system's CA
// certificates on RHEL and its derivatives. There, /etc/ssl/certs has only links into these
// directories. Debian and Ubuntu need no such mounts, because their
// /etc/ssl/certs/ca-certificates.crt is a regular file with all trusted CAs.
var redHatTrustStore = []mount{
	{Name: "ca-trust", Path: "/etc/pki/ca-trust", Type: "DirectoryOrCreate"},
	{Name: "tls-certs", Path: "/etc/pki/tls/certs", Type: "DirectoryOrCreate"},
}

// ControlPlaneBlock is the inventory block of a control-plane component.
type ControlPlaneBlock struct {
	Name, Pod string
	*inventory.Component
}

// ControlPlaneBlocks returns the blocks of the API server, the controller manager and the scheduler.
func ControlPlaneBlocks(inv *inventory.Inventory) []ControlPlaneBlock {
	return []ControlPlaneBlock{
		{"api_server", layout.APIServerPod, &inv.APIServer},
		{"controller_manager", layout.ControllerPod, &inv.ControllerManager},
		{"scheduler", layout.SchedulerPod, &inv.Scheduler},
	}
}

// componentFiles returns the local source files of the control-plane components' `file` blocks.
func componentFiles(inv *inventory.Inventory) []policyFile {
	var all []policyFile
	for _, b := range ControlPlaneBlocks(inv) {
		for _, f := range b.Files {
			file := policyFile{path: f.Source, role: fmt.Sprintf("the file %q of the %s block", f.Path, b.Name), secret: f.Sensitive, problems: func([]byte) []FileProblem { return nil }}
			if isSchedulerConfig(b.Pod, b.Component, f) {
				file.summary = "Scheduler configuration not usable"
				file.problems = func(content []byte) []FileProblem { return schedulerConfigProblems(content, f.Sensitive) }
			}
			all = append(all, file)
		}
	}
	return all
}

// userMounts adds the files of a control-plane component's `file` blocks to a host. It returns
// these files, and the pod's mounts for all `file` and `mount` blocks. The results are sorted, so
// that reordering the blocks does not restart the pod.
func (c *Compiler) userMounts(host string, p staticPod) (files []resource.Input, mounts []mount) {
	secrets := PolicyFiles(c.Inventory) // a source file is sensitive if any block marks it as sensitive
	for _, f := range p.block.Files {
		content := c.operatorFile(f.Source)
		sensitive := secrets[f.Source] || redact.HasPrivateKey(string(content))
		if isSchedulerConfig(p.name, p.block, f) {
			content = schedulerConfig(content, p.args)
		}
		file := NewFile(copyPath(p.name, f.Path, sensitive), content)
		file.Mode, file.Sensitive = 0o600, sensitive // the components run as root
		c.directory(host, layout.ComponentFilesDirectory, 0o700)
		files = append(files, c.place(host, file))
		mounts = append(mounts, mount{Name: "file-" + shortDigest(f.Path), Path: f.Path, HostPath: file.Path, Type: "File"})
	}
	for _, m := range p.block.Mounts {
		kind := map[string]string{inventory.MountDirectory: "Directory", inventory.MountFile: "File", inventory.MountSocket: "Socket"}[m.Type]
		if m.Create {
			kind += "OrCreate"
		}
		mounts = append(mounts, mount{Name: "mount-" + shortDigest(m.Path), Path: m.Path, HostPath: m.HostPath, Type: kind, Writable: m.Writable})
	}
	slices.SortFunc(files, func(a, b resource.Input) int { return cmp.Compare(a.ID(), b.ID()) })
	slices.SortFunc(mounts, func(a, b mount) int { return strings.Compare(a.Path, b.Path) })
	return files, mounts
}

// copyPath returns the path at which a host stores the file of a `file` block. The path is in
// kinstall's own directory and is different for each pod. The file therefore replaces no other file
// of the host, and each pod can roll back its own copy.
//
// A sensitive file gets a different name. Otherwise, if the user stopped marking the file as
// sensitive, the plan's diff would reveal the old content.
func copyPath(pod, podPath string, sensitive bool) string {
	return fmt.Sprintf("%s/%s-%s-%.100s", layout.ComponentFilesDirectory, pod, shortDigest(fmt.Sprintf("%s %t", podPath, sensitive)), path.Base(podPath))
}

// shortDigest returns 12 hex digits of a text's SHA-256. They identify a path in names that can't
// contain slashes, such as volume names.
func shortDigest(text string) string { return resource.SHA256([]byte(text))[:12] }
