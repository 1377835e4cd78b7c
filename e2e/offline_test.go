package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestOffline runs the commands of docs/guides/air-gapped.md for hosts without a package
// repository. The guide downloads the packages in a Debian 12 container; the test downloads them
// directly on the local Debian 12 machine.
func TestOffline(t *testing.T) {
	partOf(t, "addons")
	w := newWorld(t, "e2e-offline", kubernetes("steps")...)
	w.edit(t, routesBlock, routesBlock+w.example(t, "guides/steps.md", "load_balancer"))
	w.edit(t, "artifacts {", "artifacts {\nmirror_hosts = [\"huashan\"]")
	for _, host := range []string{"emei", "huashan", "hengshan"} {
		w.ssh(t, host, "rm -rf /var/cache/kinstall-debs /var/lib/apt/lists/* && dpkg --purge conntrack socat")
	}
	env := []string{"env", "XDG_CACHE_HOME=" + t.TempDir(), "PATH=" + filepath.Dir(w.kinstall) + ":" + os.Getenv("PATH"), "KINSTALL_VAR_lab=" + w.lab.OperatorDir()}
	atSite := func(t *testing.T, line string) result {
		return w.exec(t, append(env, "KINSTALL_VAR_mirror=/nowhere", "sh", "-c", line)...)
	}
	manual := func(t *testing.T, words string) {
		for line := range strings.SplitSeq(strings.TrimSpace(w.example(t, "guides/air-gapped.md", words)), "\n") {
			if strings.HasPrefix(line, "kinstall apply") {
				for _, line := range []string{line + " -yes", strings.Replace(line, "apply", "plan -detailed-exitcode", 1)} {
					if r := atSite(t, line); r.code != 0 || strings.Contains(r.stderr, "can't download from the mirror host") {
						t.Fatalf("%s: %s", line, r)
					}
				}
				continue
			}
			online := exec.CommandContext(t.Context(), "env", append(env, "KINSTALL_VAR_mirror="+w.mirror.Dir, "sh", "-c", strings.Replace(line, "docker run -i --rm debian:12", "env", 1))...)
			online.Dir = w.dir
			said, err := online.CombinedOutput()
			if t.Logf("%s\n%s", line, said); err != nil {
				t.Fatal(err)
			}
		}
	}
	tell(t, []chapter{
		{"a bundle is made", func(t *testing.T) { manual(t, "-out site.tar") }},
		{"altered files are refused by name", func(t *testing.T) {
			r := atSite(t, `mkdir altered && cd altered && tar -xf ../site.tar && echo | tee -a packages/*.tar registry.k8s.io/pause/*.tar dl.k8s.io/release/*/bin/linux/amd64/kubelet &&
				cd .. && kinstall apply -yes inventory.hcl -bundle altered`)
			for _, name := range []string{"debian-12-amd64.tar:", "registry.k8s.io/pause/", "amd64/kubelet:"} {
				if r.code != 1 || !strings.Contains(r.stderr, name) {
					t.Errorf("%s is not refused: %s", name, r.stderr)
				}
			}
			w.ssh(t, "emei", "test ! -e /var/lib/kinstall")
		}},
		{"a cluster is installed from it alone", func(t *testing.T) {
			manual(t, "-bundle site.tar")
			if left := w.ssh(t, "huashan", "conntrack -V >/dev/null && { ls -d /var/tmp/kinstall* /var/lib/apt/lists/*Packages* 2>/dev/null; pgrep openssl; true; }"); left != "" {
				t.Errorf("left: %s", left)
			}
		}},
		{"a package that it lacks comes with the next", func(t *testing.T) {
			w.edit(t, routesBlock, routesBlock+w.example(t, "guides/steps.md", `step "names"`))
			if r := atSite(t, "kinstall apply -yes inventory.hcl -bundle site.tar"); r.code != 1 || !strings.Contains(r.stdout+r.stderr, "-packages-from") {
				t.Errorf("%s", r)
			}
			manual(t, "-since")
			if has := atSite(t, "tar -tf update.tar").stdout; has != "packages/debian-12-amd64.tar\npackages/debian-12-amd64.tar.sha256\n" {
				t.Errorf("update.tar has:\n%s", has)
			}
			w.ssh(t, "emei", "systemctl is-active dnsmasq")
		}},
	})
}

// TestOfflineDNF bundles the packages of a RHEL-like machine, removes its repository, and installs
// from the bundle as a user with sudo.
func TestOfflineDNF(t *testing.T) {
	partOf(t, "addons")
	t.Setenv("KINSTALL_VAR_hosts", "1")
	w := newMixedWorld(t, "e2e-offline-dnf", map[string]string{"host-0": "rhel9-like"}, "testdata/large-site.hcl", operatorPart, containersPart)
	w.edit(t, routesBlock, routesBlock+"\nstep \"proxy\" { packages = [\"haproxy\"] }\n")
	w.edit(t, "ssh {", "ssh {\nuser = \"operator\"")
	w.edit(t, "artifacts {", "artifacts {\nmirror_hosts = [\"host-0\"]")
	bundle := []string{"bundle", w.inventory, "-out", "site", "-packages-from", "ssh -F " + w.lab.OperatorDir() + "/ssh_config operator@host-0 sudo"}
	w.mustRun(t, bundle...)
	if r := w.mustRun(t, bundle...); !strings.Contains(r.stdout, " 0 of them new") {
		t.Errorf("the same packages gave another file: %s", r)
	}
	w.ssh(t, "host-0", "rm -r /var/cache/kinstall-rpms && ! rpm -q haproxy")
	if r := w.apply(t, "-bundle", "site"); strings.Contains(r.stderr, "can't download from the mirror host") {
		t.Errorf("%s", r)
	}
	w.ssh(t, "host-0", "haproxy -v && ! ls -d /var/tmp/kinstall*")
	w.unchanged(t)
}

// TestLargeSite installs a container runtime on twenty hosts over a 50 Mbit/s link, and counts the
// bytes that kinstall sends.
func TestLargeSite(t *testing.T) {
	partOf(t, "addons")
	w := newWorld(t, "e2e-large-site", "testdata/large-site.hcl", operatorPart, containersPart)
	w.edit(t, "artifacts {", "artifacts {\nmirror_hosts = [\"host-0\"]")
	w.mustRun(t, "bundle", w.inventory, "-out", "site")
	var oneHost int64
	if err := filepath.Walk(w.dir, func(_ string, info fs.FileInfo, err error) error { // the total size includes the toolbox image
		if err == nil && !info.IsDir() {
			oneHost += info.Size()
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if r := w.exec(t, strings.Fields("tc qdisc add dev br0 root tbf rate 50mbit burst 128kb latency 200ms")...); r.code != 0 {
		t.Fatalf("%s", r)
	}
	r := w.apply(t)
	sent, err := strconv.ParseInt(strings.TrimSpace(w.exec(t, "awk", `$1 == "br0:" { print $10 }`, "/proc/net/dev").stdout), 10, 64)
	figures := fmt.Sprintf("one host's files have %d MB; the workstation sent %d MB (%.2f ×) in %s", oneHost/1e6, sent/1e6, float64(sent)/float64(oneHost), r.elapsed.Round(time.Second))
	if t.Log(figures); err != nil || sent < oneHost || sent > 2*oneHost {
		t.Errorf("%v: %s", err, r.stderr)
	}
	w.unchanged(t)
}
