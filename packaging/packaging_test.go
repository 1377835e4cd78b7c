// Package packaging tests the packages that `make packages` builds.
package packaging

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const commitTime = 1773480413

// TestPackage packages a stub program twice, and checks that the results are identical.
func TestPackage(t *testing.T) {
	program := filepath.Join(t.TempDir(), "built")
	if err := os.WriteFile(program, []byte("#!/bin/sh\necho \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	first, second := pack(t, program, "v1.2.3"), pack(t, program, "v1.2.3")
	if diff := cmp.Diff(first, second); diff != "" {
		t.Errorf("the second time, other bytes:\n%s", diff)
	}
	if rpm := first["kinstall-1.2.3-1.x86_64.rpm"]; !strings.HasPrefix(rpm, "\xed\xab\xee\xdb") {
		t.Error("no .rpm")
	}

	const top = "kinstall_1.2.3_linux_amd64/"
	for name, c := range map[string]struct {
		archive string
		files   map[string]string
	}{
		"archive": {first["kinstall_1.2.3_linux_amd64.tar.gz"], map[string]string{
			top + "kinstall":                    "0755 #!/bin/sh",
			top + "kinstall.1":                  "0644 man",
			top + "LICENSE":                     "0644 Apache License",
			top + "docs/reference/inventory.md": "0644 # Inventory reference",
			top + "completions/kinstall.bash":   "0644 completion bash",
			top + "completions/_kinstall":       "0644 completion zsh",
			top + "completions/kinstall.fish":   "0644 completion fish",
		}},
		".deb": {member(t, first["kinstall_1.2.3_amd64.deb"], "data.tar.gz"), map[string]string{
			"./usr/bin/kinstall":                                   "0755 #!/bin/sh",
			"./usr/share/man/man1/kinstall.1.gz":                   "0644 man",
			"./usr/share/doc/kinstall/copyright":                   "0644 Apache License",
			"./usr/share/doc/kinstall/docs/reference/inventory.md": "0644 # Inventory reference",
			"./usr/share/bash-completion/completions/kinstall":     "0644 completion bash",
			"./usr/share/zsh/vendor-completions/_kinstall":         "0644 completion zsh",
			"./usr/share/fish/vendor_completions.d/kinstall.fish":  "0644 completion fish",
		}},
	} {
		files := list(t, c.archive)
		maps.DeleteFunc(files, func(name, _ string) bool { // ignore all docs pages except inventory.md
			return strings.Contains(name, "/docs/") && !strings.HasSuffix(name, "/inventory.md") && !strings.HasSuffix(name, ".go")
		})
		if diff := cmp.Diff(c.files, files); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// TestVersions checks that dpkg orders the package versions correctly for upgrades.
func TestVersions(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("no dpkg")
	}
	before := ""
	for _, version := range []string{"0123456789ab", "v1.2.3-rc.1", "v1.2.3-rc.1-2-g0123456789ab", "v1.2.3", "v1.2.3-4-g0123456789ab", "v1.2.3-11-gfedcba987654", "v1.2.4"} {
		for name := range pack(t, "/bin/true", version) {
			packed, isDeb := strings.CutSuffix(name, "_amd64.deb")
			if !isDeb {
				continue
			}
			packed = strings.TrimPrefix(packed, "kinstall_")
			if out, err := exec.Command("dpkg", "--compare-versions", packed, "gt", before).CombinedOutput(); err != nil || len(out) > 0 {
				t.Errorf("%s (%s) does not come after %s: %s", packed, version, before, out)
			}
			before = packed
		}
	}
}

// TestMakePackages builds kinstall for this machine, and runs it from its archive.
func TestMakePackages(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	dist := filepath.Join(t.TempDir(), "dist")
	run(t, "make", "-C", "..", "packages", "VERSION=v1.2.3", "DIST="+dist, "PLATFORMS="+runtime.GOOS+"/"+runtime.GOARCH)
	name := fmt.Sprintf("kinstall_1.2.3_%s_%s", runtime.GOOS, runtime.GOARCH)
	run(t, "tar", "-C", dist, "-xf", filepath.Join(dist, name+".tar.gz"))
	if out := run(t, filepath.Join(dist, name, "kinstall"), "version"); !strings.HasPrefix(out, "kinstall v1.2.3 (") {
		t.Errorf("its version is %s", out)
	}
	run(t, "sh", "-c", `cd "$1" && sha256sum --strict -c SHA256SUMS`, "sh", dist)
}

// pack returns the linux/amd64 packages of a program, by file name.
func pack(t *testing.T, program, version string) map[string]string {
	t.Helper()
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	dir := t.TempDir()
	cmd := exec.Command("./package", program, program, "linux/amd64", version, dir)
	cmd.Env = append(os.Environ(), "SOURCE_DATE_EPOCH="+strconv.Itoa(commitTime), "NFPM="+nfpm(t))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	packages := map[string]string{}
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		content, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		packages[f.Name()] = string(content)
	}
	return packages
}

// nfpm returns the path of nfpm, which make installs if it is missing.
func nfpm(t *testing.T) string {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(run(t, "make", "-s", "-C", "..", "--no-print-directory", "nfpm")), "\n")
	return lines[len(lines)-1]
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s%s", name, args, err, out, stderr.String())
	}
	return string(out)
}

// The function `list` returns the files in a compressed archive, each with its mode and the start
// of its first line. It also checks that every file belongs to root and has the commit's time as
// its modification time.
func list(t *testing.T, archive string) map[string]string {
	t.Helper()
	files := map[string]string{}
	r := tar.NewReader(unzip(t, strings.NewReader(archive)))
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		if !h.ModTime.Equal(time.Unix(commitTime, 0)) || h.Uid != 0 || h.Gid != 0 {
			t.Errorf("%s: %v, of %d:%d", h.Name, h.ModTime, h.Uid, h.Gid)
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		var content io.Reader = r
		if strings.HasSuffix(h.Name, ".gz") {
			content = unzip(t, r)
		}
		text, err := io.ReadAll(content)
		if err != nil {
			t.Fatal(err)
		}
		line, _, _ := strings.Cut(strings.TrimSpace(string(text)), "\n")
		files[h.Name] = fmt.Sprintf("%04o %s", h.Mode&0o7777, line)
	}
}

func unzip(t *testing.T, r io.Reader) io.Reader {
	t.Helper()
	z, err := gzip.NewReader(r)
	if err != nil {
		t.Fatal(err)
	}
	return z
}

// The function `member` returns a file from an ar archive, the format of a .deb (deb(5)).
func member(t *testing.T, archive, name string) string {
	t.Helper()
	const header = 60
	rest := strings.TrimPrefix(archive, "!<arch>\n")
	for len(rest) >= header {
		size, err := strconv.Atoi(strings.TrimSpace(rest[48:58]))
		if err != nil {
			t.Fatal(err)
		}
		if strings.TrimRight(rest[:16], " /") == name {
			return rest[header : header+size]
		}
		rest = rest[min(len(rest), header+size+size%2):]
	}
	t.Fatalf("no %s", name)
	return ""
}
