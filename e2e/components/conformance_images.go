package components

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// The images that the Kubernetes conformance tests of the default version use.
const (
	testImages = "registry.k8s.io/e2e-test-images/"

	// Agnhost is the image of most test pods.
	Agnhost         = testImages + "agnhost:2.66.1"
	previousAgnhost = testImages + "agnhost:2.55"
	busyboxImage    = testImages + "busybox:1.37.0-2"
	dnsImage        = testImages + "glibc-dns-testing:2.1.1"
	kittenImage     = testImages + "kitten:1.8"
	nautilusImage   = testImages + "nautilus:1.8"
	nginxImage      = testImages + "nginx:1.27.0-2"
	newNginxImage   = testImages + "nginx:1.28.0-2"
	setuidImage     = testImages + "nonewprivs:1.4"
	apiServerImage  = testImages + "sample-apiserver:1.29.2"
	testEtcdImage   = "registry.k8s.io/etcd:3.7.0-0"
)

// ConformanceImages lists the images that BuildConformance adds to the mirror.
func ConformanceImages() []string {
	return []string{Agnhost, previousAgnhost, busyboxImage, dnsImage, kittenImage, nautilusImage, nginxImage, newNginxImage, setuidImage, apiServerImage, testEtcdImage}
}

// conformanceImagesPiece builds substitutes for the upstream test images. They have upstream's Go
// programs, but Debian's tools instead of Alpine's, and only the tools that the tests call.
func conformanceImagesPiece(v Versions, packages *debian) piece {
	tools := goModule{
		Require:  []moduleVersion{{kubernetesModule, "v" + v.Kubernetes}},
		Programs: []string{kubernetesModule + "/test/images/agnhost", kubernetesModule + "/test/images/nonewprivs"},
		X:        kubernetesVersionVariables(v.Kubernetes),
	}
	servers := []goModule{
		{Require: []moduleVersion{{"k8s.io/sample-apiserver", "v0.29.2"}}, Programs: []string{"k8s.io/sample-apiserver"}},
		{Require: []moduleVersion{{"go.etcd.io/etcd/server/v3", "v" + v.Etcd}}, Programs: []string{"go.etcd.io/etcd/server/v3"}},
	}
	names := []string{"bash", "bind9-dnsutils", "busybox-static", "curl", "iproute2", "libc-bin", "netcat-openbsd", "nginx", "socat"}
	var files []File
	for _, tag := range ConformanceImages() {
		files = append(files, imageFile(tag))
	}
	return piece{
		name: "conformance-images", version: v.Kubernetes, recipe: []any{"with two shells", tools, servers, names, ConformanceImages()}, files: files,
		build: func(ctx context.Context, w *workshop) error {
			var parts testImageParts
			var err error
			if parts.root, err = packages.unpackWithDependencies(ctx, w, names); err != nil {
				return err
			}
			applets, err := w.run(ctx, command{argv: []string{filepath.Join(parts.root, "bin/busybox"), "--list"}})
			if err != nil {
				return err
			}
			if parts.bin, err = buildStaged(ctx, w, tools, v); err != nil {
				return err
			}
			source, err := w.run(ctx, command{dir: filepath.Join(w.dir, "module"), env: moduleEnv(), argv: []string{"go", "list", "-m", "-f", "{{.Dir}}/test/images", kubernetesModule}})
			if err != nil {
				return err
			}
			for _, m := range servers {
				if _, err := m.build(ctx, w); err != nil {
					return err
				}
			}
			parts.applets, parts.source = strings.Fields(string(applets)), strings.TrimSpace(string(source))
			images := parts.images()
			for _, img := range images {
				parts.err = errors.Join(parts.err, img.write(w.file(imageFile(img.tag).Path)))
			}
			return parts.err
		},
	}
}

// testImageParts holds the files from which the test images are assembled.
type testImageParts struct {
	root    string // the unpacked Debian packages
	bin     string // the Go programs
	source  string // upstream's test/images directory
	applets []string
	err     error
}

const nginxConfig = "user root;\npid /tmp/nginx.pid;\nevents {}\nhttp { access_log /dev/stdout; server { listen 80; root /usr/share/nginx/html; } }\n"

func (p *testImageParts) images() []image {
	built := func(name, program string, mode int64) entry {
		return entry{name: name, mode: mode, from: filepath.Join(p.bin, program)}
	}
	upstream := func(file string) entry {
		return entry{name: path.Base(file), mode: 0o644, from: filepath.Join(p.source, file)}
	}
	agnhost := []entry{
		built("agnhost", "agnhost", 0o755), {name: "agnhost-2", link: "agnhost"}, {name: "uploads/", mode: 0o755},
		upstream("agnhost/porter/localhost.crt"), upstream("agnhost/porter/localhost.key"),
	}
	// Debian's BusyBox shell prefers its own applets to the programs in PATH, so /bin/sh is bash.
	network := append(p.programs("bin/bash", "bin/ip", "bin/ss", "bin/nc.openbsd", "usr/bin/curl", "usr/bin/dig", "usr/bin/getent", "usr/bin/socat"),
		entry{name: "bin/sh", link: "bash"}, entry{name: "bin/nc", link: "nc.openbsd"})
	// One test expects the text of BusyBox's error from /bin/sh. Others run sh from PATH, and need
	// environment variables such as data-1, which Debian's BusyBox drops.
	shells := append(p.programs("bin/bash"), entry{name: "usr/local/bin/sh", link: "/bin/bash"})
	// The test of image volumes looks for this name in a file of the image.
	release := entry{name: "etc/os-release", mode: 0o644, data: "NAME='A substitute for Alpine Linux'\n"}
	nginx := append(p.programs("usr/sbin/nginx"),
		entry{name: "etc/nginx/nginx.conf", mode: 0o644, data: nginxConfig}, entry{name: "var/lib/nginx/", mode: 0o755},
		entry{name: "usr/share/nginx/html/index.html", mode: 0o644, data: "nginx\n"})
	pause := v1.Config{Entrypoint: []string{"/agnhost"}, Cmd: []string{"pause"}}
	serve := v1.Config{Entrypoint: []string{"/agnhost"}, Cmd: []string{"test-webserver"}}
	runNginx := v1.Config{Cmd: []string{"nginx", "-g", "daemon off;"}}
	return []image{
		p.image(Agnhost, pause, slices.Concat(agnhost, network)...),
		p.image(previousAgnhost, pause, slices.Concat(agnhost, network)...),
		p.image(busyboxImage, v1.Config{Cmd: []string{"sh"}}, shells...),
		p.image(dnsImage, v1.Config{Cmd: []string{"sh"}}, network...),
		p.image(kittenImage, serve, agnhost[0], release, upstream("kitten/html/data.json")),
		p.image(nautilusImage, serve, agnhost[0], upstream("nautilus/html/data.json")),
		p.image(nginxImage, runNginx, nginx...),
		p.image(newNginxImage, runNginx, nginx...),
		p.image(setuidImage, v1.Config{Cmd: []string{"nnp"}}, built("bin/nnp", "nonewprivs", 0o4755)),
		p.image(apiServerImage, v1.Config{Entrypoint: []string{"/sample-apiserver"}}, built("sample-apiserver", "sample-apiserver", 0o755)),
		p.image(testEtcdImage, v1.Config{}, built("usr/local/bin/etcd", "server", 0o755)),
	}
}

// image returns an image with the given files, and with BusyBox for all other commands.
func (p *testImageParts) image(tag string, config v1.Config, files ...entry) image {
	layer := slices.DeleteFunc(toolboxImage(filepath.Join(p.root, "bin/busybox"), nil, p.applets).layer, func(base entry) bool {
		return slices.ContainsFunc(files, func(e entry) bool { return e.name == base.name })
	})
	config.Env, config.WorkingDir = []string{"PATH=/usr/local/bin:/bin"}, "/"
	config.Labels = map[string]string{"name": tag} // the tests expect each image to have its own ID
	return image{tag: tag, config: config, layer: append(layer, files...)}
}

// programs returns dynamically linked programs, which it puts into /bin, and their libraries.
func (p *testImageParts) programs(paths ...string) []entry {
	const libraries = "lib/x86_64-linux-gnu/"
	files := []entry{{name: "lib64/ld-linux-x86-64.so.2", link: "/" + libraries + "ld-linux-x86-64.so.2"}}
	var add func(name, from string)
	add = func(name, from string) {
		if slices.ContainsFunc(files, func(e entry) bool { return e.name == name }) {
			return
		}
		files = append(files, entry{name: name, mode: 0o755, from: from})
		program, err := elf.Open(from)
		if err != nil {
			p.err = errors.Join(p.err, fmt.Errorf("%s: %w", name, err))
			return
		}
		defer program.Close()
		needed, err := program.ImportedLibraries()
		p.err = errors.Join(p.err, err)
		for _, library := range needed {
			from := filepath.Join(p.root, libraries, library)
			if _, err := os.Stat(from); err != nil {
				from = filepath.Join(p.root, "usr", libraries, library)
			}
			add(libraries+library, from)
		}
	}
	for _, program := range paths {
		add("bin/"+path.Base(program), filepath.Join(p.root, program))
	}
	return files
}
