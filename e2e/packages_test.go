package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestPackages installs kinstall in the ways that users do: from the .deb and with `go install`. It
// runs on a Debian 13 machine without a checkout, and installs a cluster on that machine.
func TestPackages(t *testing.T) {
	partOf(t, "packages")
	t.Setenv("KINSTALL_LAB_RELEASE", "trixie")
	w := newWorld(t, "e2e-packages", kubernetes("single")...)
	script := func(text string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "bash", "-euc", text, "bash", w.dir).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", text, err, out)
		}
		return strings.TrimSpace(string(out))
	}

	script(`make -C .. packages VERSION=v1.2.3 PLATFORMS=linux/amd64 DIST="$1/dist"
dpkg-deb --extract "$1/dist/kinstall_1.2.3_amd64.deb" "$1/unpacked"
mv "$1/unpacked/usr/bin" "$1/packaged"`)
	deb, err := os.Open(filepath.Join(w.dir, "dist/kinstall_1.2.3_amd64.deb"))
	if err != nil {
		t.Fatal(err)
	}
	defer deb.Close()
	install := w.lab.SSH(t.Context(), "taishan", `set -e
cat >kinstall.deb
apt-get -q -y install ./kinstall.deb
kinstall version | grep -F 'kinstall v1.2.3 ('
kinstall init
kinstall validate inventory.hcl
zcat /usr/share/man/man1/kinstall.1.gz | grep '^\.TH'
bash -euc '. /usr/share/bash-completion/completions/kinstall
COMP_LINE="kinstall val" COMP_POINT=12
_kinstall
test "${COMPREPLY[*]}" = validate'`)
	install.Stdin = deb
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("the .deb on a fresh machine: %v\n%s", err, out)
	}

	// Make `go install` fetch from this checkout: redirect the GitHub URL, and allow git to use
	// only local files. The build flags are the same as for the .deb, so most packages are already
	// in the build cache.
	checkout := script(`git rev-parse --show-toplevel`)
	script(`commit=$(git rev-parse HEAD)
export GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://` + checkout + `.insteadOf" GIT_CONFIG_VALUE_0=https://github.com/kinstall/kinstall
mkdir "$1/empty" && cd "$1/empty"
GOPRIVATE=github.com/kinstall/kinstall GOBIN="$1/installed" CGO_ENABLED=0 go install -trimpath "github.com/kinstall/kinstall/cmd/kinstall@$commit"`)

	for _, way := range []string{"packaged", "installed"} {
		// The wrapper mounts an empty directory over the checkout before it runs kinstall. This
		// shows that the binary needs no files from the checkout.
		w.kinstall = filepath.Join(w.dir, way, "outside")
		wrapper := fmt.Sprintf(`#!/bin/sh
exec unshare --mount sh -c 'mount -t tmpfs none "$0" && exec "$@"' '%s' "${0%%/*}/kinstall" "$@"
`, checkout)
		if err := os.WriteFile(w.kinstall, []byte(wrapper), 0o700); err != nil {
			t.Fatal(err)
		}
		if r := w.apply(t); way == "installed" && !strings.Contains(r.stdout, "No changes") {
			t.Errorf("a second apply: %s", r)
		}
	}
	if nodes := w.mustKubectl(t, "get", "nodes", "-o", "wide", "--no-headers"); !strings.Contains(nodes, " Ready ") || !strings.Contains(nodes, "(trixie)") {
		t.Errorf("nodes: %s", nodes)
	}
}
