package components

import "cmp"

// A target is the CPU architecture for which a piece is built.
type target string

const (
	native target = "" // the builder's own architecture, which does not appear in cache keys
	arm64  target = "arm64"
)

// arch returns the architecture's name, which is the same in Go and in Debian.
func (t target) arch() string { return cmp.Or(string(t), goarch) }

// qualify appends the architecture to a name, unless the target is native.
func (t target) qualify(name string) string {
	if t == native {
		return name
	}
	return name + "-" + t.arch()
}

// imageFile returns the mirror file of an image for the target, such as REPOSITORY/TAG-arm64.tar.
func (t target) imageFile(tag string) File { return imageFile(t.qualify(tag)) }

// writeImage stores an image of the target's programs as its mirror file.
func (t target) writeImage(w *workshop, img image) error {
	img.target = t
	return img.write(w.file(t.imageFile(img.tag).Path))
}

// argv returns the command line that runs a static program of the target on this machine.
func (t target) argv(argv ...string) []string {
	if t == arm64 {
		return append([]string{"qemu-aarch64-static"}, argv...)
	}
	return argv
}
