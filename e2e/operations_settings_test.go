package e2e

import (
	"os"
	"strings"
	"testing"
	"time"
)

// TestOperationsSettings edits settings whose changes are restricted, and rolls out a kubelet
// setting that breaks nodes. The cluster has an external pod network.
func TestOperationsSettings(t *testing.T) {
	partOf(t, "operations")
	s := settingsStory{newWorld(t, "e2e-settings", kubernetes("settings")...)}
	t.Logf("installed without a CNI plugin in %s", s.apply(t).elapsed)
	for _, c := range []chapter{
		{"a kubelet setting changes before a CNI plugin is installed", s.withoutCNI},
		{"the user installs a CNI plugin", s.installCNI},
		{"service_cidr is refused, also without kube-dns", s.serviceCIDR},
		{"other immutable settings are refused", s.refusals},
		{"a new endpoint is named as a risk", s.endpoint},
		{"a kubelet setting that breaks a node is rolled back and goes no further", s.brokenKubelet},
		{"the etcd data directory moves as the hint says", s.moveEtcd},
	} {
		t.Run(c.name, c.test)
	}
}

type settingsStory struct{ *world }

const settingsVersionLine = `version = "1.37.3"`

// editUntilEnd edits the inventory for the rest of a test.
func (s settingsStory) editUntilEnd(t *testing.T, old, replacement string) {
	t.Helper()
	before, err := os.ReadFile(s.inventory)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.write(t, string(before)) })
	s.edit(t, old, replacement)
}

// expect checks the exit code and the output, ignoring line wrapping.
func (settingsStory) expect(t *testing.T, r result, code int, texts ...string) {
	t.Helper()
	output := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
	for _, text := range texts {
		if r.code != code || !strings.Contains(output, text) {
			t.Errorf("want exit code %d and %q: %s", code, text, r)
			return
		}
	}
}

func (s settingsStory) withoutCNI(t *testing.T) {
	s.edit(t, `host "huashan" {`, "host \"huashan\" {\n  kubelet { args = { v = 1 } }")
	s.expect(t, s.run(t, "apply", "-yes", s.inventory), 0, "does not wait for huashan to be Ready")
}

func (s settingsStory) installCNI(t *testing.T) {
	addresses := map[string]string{"taishan": "10.89.0.11", "huashan": "10.89.0.12", "hengshan": "10.89.0.13"}
	subnets := podCIDRs(t, s.world)
	for host := range addresses {
		script := simplestNetwork(subnets[host])
		for other, address := range addresses {
			if other != host {
				script += "ip route replace " + subnets[other] + " via " + address + "\n"
			}
		}
		s.ssh(t, host, script)
	}
	s.settles(t, 2*time.Minute, "with a pod network")
}

func (s settingsStory) serviceCIDR(t *testing.T) {
	const refusal = `cluster.service_cidr can't change: the cluster has "10.96.0.0/12", the inventory has "10.112.0.0/16"`
	const files = "sha256sum /etc/kubernetes/manifests/* /etc/kubernetes/pki/apiserver.crt /var/lib/kubelet/config.yaml"
	before := s.ssh(t, "taishan", files)
	changed := settingsVersionLine + "\n  service_cidr = \"10.112.0.0/16\""
	s.edit(t, settingsVersionLine, changed)
	r := s.run(t, "plan", s.inventory)
	s.expect(t, r, 1, refusal, "1 problem")
	t.Log(r.stdout[:min(len(r.stdout), 900)])
	s.expect(t, s.run(t, "apply", "-yes", "-limit", "huashan", s.inventory), 1, refusal, "1 problem")
	s.mustKubectl(t, "-n", "kube-system", "delete", "service", "kube-dns")
	s.expect(t, s.run(t, "apply", "-yes", s.inventory), 1, refusal, "nothing was changed")
	if after := s.ssh(t, "taishan", files); after != before {
		t.Errorf("files changed from\n%s\nto\n%s", before, after)
	}
	s.edit(t, changed, settingsVersionLine)
	s.apply(t)
	if address := s.mustKubectl(t, "-n", "kube-system", "get", "service", "kube-dns", "-o", "jsonpath={.spec.clusterIP}"); address != "10.96.0.10" {
		t.Errorf("kube-dns has the address %q", address)
	}
}

func (s settingsStory) refusals(t *testing.T) {
	const worker = `host "hengshan" {`
	for _, c := range []struct{ setting, old, replacement, current string }{
		{"cluster.name", `cluster "solo"`, `cluster "duo"`, "solo"},
		{"cluster.pod_cidr", settingsVersionLine, settingsVersionLine + "\n  pod_cidr = \"10.245.0.0/16\"", "10.244.0.0/16"},
		{"cluster.domain", settingsVersionLine, settingsVersionLine + "\n  domain = \"corp.internal\"", "cluster.local"},
		{"etcd.data_dir", "dns {", "etcd { data_dir = \"/srv/etcd\" }\ndns {", "/var/lib/etcd"},
		{"runtime.cgroup_driver", worker, worker + "\n  kubelet { settings = { cgroupDriver = \"systemd\" } }", "cgroupfs"},
		{"kubelet.settings.cpuManagerPolicy", worker, worker + "\n  kubelet { args = { \"cpu-manager-policy\" = \"static\" } }", "none"},
		{"runtime.settings.root", worker, worker + "\n  runtime { settings = { root = \"/srv/containerd\" } }", "/var/lib/containerd"},
	} {
		t.Run(c.setting, func(t *testing.T) {
			s.editUntilEnd(t, c.old, c.replacement)
			for _, limit := range [][]string{nil, {"-limit", "hengshan"}} {
				s.expect(t, s.run(t, append([]string{"plan", s.inventory}, limit...)...), 1, c.setting+" can't change", `has "`+c.current+`", the inventory has`, "1 problem")
			}
		})
	}
	t.Run("the checkpoint of a stopped kubelet", func(t *testing.T) {
		s.editUntilEnd(t, worker, worker+"\n  kubelet { settings = { cpuManagerPolicy = \"static\", reservedSystemCPUs = \"0\" } }")
		s.ssh(t, "hengshan", "systemctl stop kubelet")
		s.expect(t, s.run(t, "plan", s.inventory), 1, "cpuManagerPolicy can't change")
		s.ssh(t, "hengshan", "rm /var/lib/kubelet/cpu_manager_state")
		s.expect(t, s.run(t, "plan", "-limit", "hengshan", s.inventory), 0, `cpuManagerPolicy changes from "none" to "static"`)
		s.ssh(t, "hengshan", "systemctl start kubelet")
	})
}

func (s settingsStory) endpoint(t *testing.T) {
	s.editUntilEnd(t, settingsVersionLine, settingsVersionLine+"\n  endpoint = \"api.example.com:6443\"")
	s.expect(t, s.run(t, "plan", s.inventory), 0, `cluster.endpoint changes from "10.89.0.11:6443" to "api.example.com:6443"`)
}

// brokenKubelet configures a content type that the kubelet can't use to encode requests. The
// kubelet keeps running, but never reports its node's status.
func (s settingsStory) brokenKubelet(t *testing.T) {
	s.settles(t, time.Minute, "before the change")
	const pid = "systemctl show --property MainPID kubelet"
	before := map[string]string{"huashan": s.ssh(t, "huashan", pid), "hengshan": s.ssh(t, "hengshan", pid)}
	s.editUntilEnd(t, "failCgroupV1 = false", "failCgroupV1 = false\n    contentType = \"text/plain\"")
	s.editUntilEnd(t, "dns {", "rollout { workers = \"100%\" }\ndns {")
	r := s.run(t, "apply", "-yes", "-limit", "huashan,hengshan", s.inventory)
	s.expect(t, r, 1, "was rolled back", "is Ready")
	t.Log(r)
	restarted := 0
	for host := range before {
		if s.ssh(t, host, pid) != before[host] {
			restarted++
		}
		if config := s.ssh(t, host, "cat /var/lib/kubelet/config.yaml"); strings.Contains(config, "text/plain") {
			t.Errorf("%s keeps the bad setting", host)
		}
	}
	if restarted != 1 {
		t.Errorf("%d kubelets were restarted, want 1", restarted)
	}
	if nodes := s.mustKubectl(t, "get", "nodes"); strings.Contains(nodes, "NotReady") {
		t.Errorf("after the rollback:\n%s", nodes)
	}
}

func (s settingsStory) moveEtcd(t *testing.T) {
	s.mustKubectl(t, "create", "configmap", "before-the-move")
	s.edit(t, "dns {", "etcd { data_dir = \"/srv/etcd\" }\ndns {")
	s.ssh(t, "taishan", "cp -a /var/lib/etcd /srv/etcd")
	s.expect(t, s.run(t, "plan", s.inventory), 1, "etcd.data_dir can't change", "outdated")
	s.ssh(t, "taishan", "rm -r /srv/etcd && ln -s /var/lib/etcd /srv/etcd")
	if r := s.run(t, "plan", s.inventory); strings.Contains(r.stdout, "can't change") {
		t.Errorf("another path of the same directory is refused: %s", r)
	}
	s.ssh(t, "taishan", "rm /srv/etcd && systemctl stop etcd && mv /var/lib/etcd /srv/etcd")
	s.expect(t, s.run(t, "apply", "-yes", "-limit", "taishan", s.inventory), 0, `etcd.data_dir changes from "/var/lib/etcd" to "/srv/etcd"`)
	s.mustKubectl(t, "get", "configmap", "before-the-move")
}
