package inventory

import (
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Artifacts is the `artifacts` block: where binaries and images come from.
type Artifacts struct {
	// Source is a directory (absolute path or file:// URL), the https:// URL of a mirror, or "" for
	// the official locations. A mirror has the layout HOST/PATH, as `wget -x` creates it.
	Source string
	// CAFile holds the CA certificates that verify an https mirror. If it is "", the system's CAs
	// are used.
	CAFile string
	// HostsDownload makes each host download binaries itself, if it can.
	HostsDownload bool
	// MirrorHosts names the hosts that act as a download cache. They receive each file once per
	// apply, and the other hosts download it from them on MirrorPort.
	MirrorHosts []string
	// SHA256 pins digests by artifact name ("kubelet", "etcd", "image/pause"). They override the
	// source's checksum files.
	SHA256 map[string]string
	// Images maps an image reference to the absolute local path of an archive that every node
	// imports.
	Images map[string]string
}

// MirrorPort is where mirror hosts listen.
const MirrorPort = 10270

func artifactsBlock() *block {
	return &block{
		name: "artifacts",
		doc:  "The source of binaries and images. kinstall verifies the SHA-256 of each artifact before it uses it.",
		example: `artifacts {
  source = "https://mirror.example.com/kinstall"
  images = { "registry.example/app:1" = "images/app.tar" }
  sha256 = {
    kubelet = "4d6ac1c2b5ff2fbd64c3d1a7f8fc87e9b1d9a3e9bf3a2d5a3f29cbbd0f37bb7c"
  }
}`,
		attrs: []attr{
			{name: "source", kind: artifactSource(), computed: "the official locations",
				doc:     "A local directory, a file:// URL, or the https:// URL of a mirror. A mirror stores each file under the HOST/PATH of its official URL. `wget -x` creates this layout.",
				example: `"https://mirror.example.com/kinstall"`},
			{name: "ca_file", kind: filePath(), computed: "the system's CAs",
				doc:     "CA certificates (PEM) that verify an https source.",
				example: `"mirror-ca.pem"`},
			{name: "hosts_download", kind: boolean(), fallback: `false`,
				doc:     "If `true`, each host downloads binaries itself instead of receiving them from your workstation over SSH. This helps if your connection is slow. If a host can't download a binary, kinstall uploads it. Images from registries always come through your workstation.",
				example: "true"},
			{name: "mirror_hosts", kind: list("host names", hostName, false),
				doc:     "Hosts that act as a download cache. They receive each file once per apply, and serve it to the other hosts over TLS on port 10270. See [Large sites](../guides/air-gapped.md#large-sites).",
				example: `["shaolin"]`},
			{name: "sha256", kind: textMap("map of digests", artifactName, digest),
				doc:     "Pinned digests by artifact name: `kubelet`, `etcd`, `image/pause`, or `image/REFERENCE` for other images. They override the source's checksum files. An unknown name is an error.",
				example: `{ kubelet = "4d6ac1c2b5ff2fbd64c3d1a7f8fc87e9b1d9a3e9bf3a2d5a3f29cbbd0f37bb7c" }`},
			{name: "images", kind: imageMap(),
				doc:     "Additional image archives to import on every node, by image reference. Paths are relative to the inventory.",
				example: `{ "registry.example/app:1" = "images/app.tar" }`},
		},
	}
}

// The method artifacts reports unknown names in artifacts.mirror_hosts and artifacts.sha256.
// Without this check, the digest for a misspelled artifact name would be silently ignored.
func (r *rules) artifacts() {
	a := &r.inv.Artifacts
	if r.good(&a.MirrorHosts) {
		for i, name := range a.MirrorHosts {
			r.lookUp(name, &a.MirrorHosts, a, i)
		}
	}
	if !r.good(&a.SHA256, &a.Images) {
		return
	}
	names := releaseNames()
	for reference := range a.Images {
		names = append(names, "image/"+reference)
	}
	for _, addon := range r.inv.Addons {
		for _, reference := range addon.Images {
			names = append(names, "image/"+reference, "image/"+reference+"-"+ArchitectureARM64)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Sorted(maps.Keys(a.SHA256)) {
		if slices.Contains(names, name) {
			continue
		}
		diag := unknownChoice.at(r.subject(&a.SHA256, a, name), "There is no artifact %q.", name).advise("The artifacts are: %s.", strings.Join(names, ", "))
		r.report(diag.suggest(name, names))
	}
}

// releaseNames returns the names of kinstall's built-in artifacts. The attribute artifacts.sha256
// accepts these names, and the names of the user's images. plan.Releases uses the same names.
func releaseNames() []string {
	names := []string{
		"cni-plugins", "containerd", "cri-dockerd", "docker", "etcd", "flannel", "kube-proxy", "kubelet", "runc",
		"image/coredns", "image/flannel", "image/kube-apiserver", "image/kube-controller-manager", "image/kube-router", "image/kube-scheduler", "image/pause",
	}
	for _, name := range slices.Clone(names) {
		names = append(names, name+"-"+ArchitectureARM64)
	}
	return names
}

var nameForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*(/[A-Za-z0-9][A-Za-z0-9._-]*)*$`)

func artifactName(s string) *problem {
	if reference, ok := strings.CutPrefix(s, "image/"); ok && imageReference(reference) == nil {
		return nil
	}
	if !nameForm.MatchString(s) || strings.Contains(s, "..") {
		return problemf(invalidText, "%s is not the name of an artifact, like \"kubelet\" or \"image/pause\".", quote(s))
	}
	return nil
}

var digest = matching(`^[0-9a-f]{64}$`, invalidDigest, "is not a SHA-256: expected 64 lower-case hexadecimal digits.", "")

func artifactSource() kind {
	return written("path or URL", func(e env, s string) (string, *problem) {
		scheme, _, isURL := strings.Cut(s, "://")
		if !isURL {
			return e.resolvePath(s)
		}
		u, err := url.Parse(s)
		switch {
		case err != nil || anyText(s) != nil:
			// Don't include err in the message: it quotes the URL, which might hold a password.
			return "", problemf(invalidSource, "The value is not a URL.").secret()
		case u.User != nil:
			return "", problemf(invalidSource, "The URL contains a user name or password.").secret().
				advise("Keep credentials out of the inventory, which is meant for version control.")
		case scheme == "https" && u.Host != "" && u.RawQuery == "" && u.Fragment == "":
		case scheme == "file" && (u.Host == "" || u.Host == "localhost") && filepath.IsAbs(u.Path):
		case scheme == "http":
			return "", problemf(invalidSource, "%s is not encrypted.", quote(s)).advise("Use https://.")
		default:
			return "", problemf(invalidSource, "%s is neither \"https://HOST/PATH\" nor \"file:///PATH\".", quote(s))
		}
		return strings.TrimRight(s, "/"), nil
	})
}
