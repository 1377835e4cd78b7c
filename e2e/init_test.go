package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan"
)

// dropForeignSources makes the lab's bridge drop packets from addresses that are not the machines',
// as a cloud does, until the test ends.
func (w *world) dropForeignSources(t *testing.T) {
	t.Helper()
	const script = `echo "$1" >/proc/sys/net/bridge/bridge-nf-call-iptables && iptables "$2" FORWARD ! -s 10.88.0.0/16 -j DROP`
	if r := w.exec(t, "sh", "-c", script, "-", "1", "-A"); r.code != 0 {
		t.Fatal(r)
	}
	t.Cleanup(func() {
		if said, err := w.lab.Exec(context.Background(), "sh", "-c", script, "-", "0", "-D").CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, said)
		}
	})
}

func droppedPodAddresses(t *testing.T, w *world) {
	w.dropForeignSources(t)
	problems := w.problems(t)
	if len(problems) != len(nodes) || slices.ContainsFunc(problems, func(p plan.Problem) bool { return p.Code != "pod-addresses-dropped" }) {
		t.Errorf("problems: %+v", problems)
	}
	w.shell(t, "iptables -I FORWARD -p icmp -j ACCEPT")
	if r := w.mustRun(t, "plan", "-json", w.inventory); !strings.Contains(r.stdout, "ICMP arrives from a pod address, but UDP does not") {
		t.Errorf("the plan relies on ICMP alone: %.3000s", r)
	}
	w.shell(t, "iptables -R FORWARD 1 -p icmp -j DROP")
	defer w.shell(t, "iptables -D FORWARD -p icmp -j DROP")
	w.ssh(t, "huashan", "echo search lab.example >>/etc/resolv.conf") // the lab has no DNS server
	defer w.ssh(t, "huashan", "sed -i /^search/d /etc/resolv.conf")
	r := w.mustRun(t, "plan", "-json", w.inventory)
	for _, what := range []string{"whether the network forwards", "the path MTU", "for wildcard DNS"} {
		if !strings.Contains(r.stdout, "could not check "+what) {
			t.Errorf("the plan does not say that it could not check %s: %.3000s", what, r)
		}
	}
}

// allowDocumentedPorts makes the lab's bridge a security group with the ports of requirements.md. Call
// dropForeignSources first.
func (w *world) allowDocumentedPorts(t *testing.T) {
	t.Helper()
	const rule = "iptables -A FORWARD -s 10.88.0.0/16 -d 10.88.0.0/16 "
	script := rule + "-m conntrack --ctstate ESTABLISHED -j ACCEPT\n"
	for _, m := range regexp.MustCompile(`\b(TCP|UDP) (\d+)`).FindAllStringSubmatch(string(must(os.ReadFile("../docs/getting-started/requirements.md"))), -1) {
		script += rule + "-p " + m[1] + " --dport " + m[2] + " -j ACCEPT\n"
	}
	w.shell(t, script+rule+"-j DROP")
}

// init runs `kinstall init` for machines, with the lab's SSH key and known_hosts in ~/.ssh. The lab's
// own settings come from a second file. It returns the inventory's text.
func (w *world) init(t *testing.T, file string, logins ...string) string {
	t.Helper()
	home := t.TempDir()
	settings := overlay(t, "testdata/examples.hcl", operatorPart, containersPart, nodesPart)
	for path, content := range map[string][]byte{
		filepath.Join(home, ".ssh", "id_ed25519"):                       must(os.ReadFile(filepath.Join(w.lab.OperatorDir(), "id_ed25519"))),
		filepath.Join(home, ".ssh", "known_hosts"):                      must(os.ReadFile(filepath.Join(w.lab.OperatorDir(), "known_hosts"))),
		filepath.Join(strings.TrimSuffix(file, ".hcl")+".d", "lab.hcl"): settings,
	} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	r := w.exec(t, append([]string{"env", "HOME=" + home, w.kinstall, "init", "-out", file}, logins...)...)
	if r.code != 0 {
		t.Fatal(r)
	}
	t.Logf("init took %s", r.elapsed)
	return string(must(os.ReadFile(file)))
}

// initFits checks that the plan finds no problem with the proposal, whichever network the machines
// are on.
func initFits(t *testing.T, w *world) {
	before := w.ssh(t, "emei", listing)
	for _, network := range []string{"routes", "flannel"} {
		if network == "flannel" {
			w.dropForeignSources(t)
		}
		proposed := *w
		proposed.dir = t.TempDir()
		proposed.inventory = filepath.Join(proposed.dir, "inventory.hcl")
		if err := os.Symlink(filepath.Join(w.dir, toolboxFile), filepath.Join(proposed.dir, toolboxFile)); err != nil {
			t.Fatal(err)
		}
		text := w.init(t, proposed.inventory, "operator@10.88.0.11", "operator@10.88.0.12", "operator@10.88.0.13", "operator@10.88.0.14")
		if !strings.Contains(text, `network "`+network+`"`) || !strings.Contains(text, `host "wudang"`) {
			t.Errorf("want the network %s and the machines' names:\n%s", network, text)
		}
		// This test builds neither kube-router nor flannel. With a pinned digest, a plan needs no image.
		proposed.edit(t, "policies = true", "")
		if network == "flannel" {
			proposed.put(t, "inventory.d/digest.hcl", fmt.Appendf(nil, "artifacts {\n  sha256 = { \"image/flannel\" = \"%064d\" }\n}\n", 0), 0o600)
		}
		if problems := proposed.problems(t); len(problems) > 0 {
			t.Errorf("%+v\n%s", problems, text)
		}
	}
	if diff := cmp.Diff(before, w.ssh(t, "emei", listing)); diff != "" {
		t.Errorf("init changed a machine:\n%s", diff)
	}
}

// installProposal runs init and apply. The proposal must have the given network. The lab does not
// set the attributes in defaults.
func (w *world) installProposal(t *testing.T, network string, logins []string, defaults ...string) {
	t.Helper()
	w.inventory = filepath.Join(w.dir, "proposed.hcl")
	t.Log(w.init(t, w.inventory, logins...))
	for _, name := range defaults {
		w.shell(t, "sed -i /"+name+"/d proposed.d/lab.hcl")
	}
	version := fmt.Sprintf("network %q {\n  policies_version = %q\n}\n", network, components.Default().KubeRouter)
	w.put(t, "proposed.d/network.hcl", []byte(version), 0o600)
	w.apply(t)
	w.unchanged(t)
}

// TestExamplesInit runs the README's two commands on machines that resemble a cloud's: they share a
// hostname, have a user with sudo, and are behind a bridge that drops pod addresses and all ports that the
// docs omit.
func TestExamplesInit(t *testing.T) {
	partOf(t, "examples")
	inMirror(t, (*components.Builder).BuildKubeRouter)
	inMirror(t, (*components.Builder).BuildRunc)
	w := newWorld(t, "e2e-init", kubernetes("vip")...)
	w.dropForeignSources(t)
	w.allowDocumentedPorts(t)
	var logins []string
	for _, host := range masters {
		w.ssh(t, host, "echo debian >/etc/hostname; hostname debian")
		logins = append(logins, "operator@"+addresses[host])
	}
	withFlannel(t)
	w.installProposal(t, "flannel", logins, "runc_version")
	if nodes := w.mustKubectl(t, "get", "nodes", "-o", "jsonpath={.items[*].metadata.name}{.items[*].spec.taints}"); nodes != "debian-1 debian-2 debian-3" {
		t.Errorf("nodes and taints: %s", nodes)
	}
}
