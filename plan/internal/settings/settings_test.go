package settings_test

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/internal/settings"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func editedByHand(host, path, old, replacement string) func(*plantest.World) {
	return func(w *plantest.World) {
		content := strings.Replace(string(w.Hosts[host].Files[path].Content), old, replacement, 1)
		w.Write(host, path, []byte(content), resource.Ownership{Mode: 0o600})
	}
}

func defaultServiceCIDR(ranges ...string) func(plan.Observed) {
	return func(o plan.Observed) { o.Cluster.Put(fact.Key{Kind: fact.KindServiceCIDRs}, ranges) }
}

// beforeAPIServer simulates a first installation that ended before the API server ran.
func beforeAPIServer(w *plantest.World) {
	plantest.Stopped("cp", layout.APIServerPod)(w)
	for _, h := range w.Hosts {
		maps.DeleteFunc(h.State.Resources, func(id string, _ *fact.Record) bool { return model.IsClusterWide(resource.ID(id)) })
		for _, record := range h.State.Resources {
			record.Unproven = true
		}
	}
}

func dualStackEdits(pods, services, node string) plantest.Edits {
	return plantest.Edits{"#cluster", "pod_cidr_v6 = \"" + pods + "\"\nservice_cidr_v6 = \"" + services + "\"",
		"#cp", `address_v6 = "fd00:88::10"`, "#node", "address_v6 = \"fd00:88::20\"\n" + node}
}

func clusterSettingCases() []plantest.SettingCase {
	services := plantest.Edits{"#cluster", `service_cidr = "10.112.0.0/16"`}
	const servicesRefused = `the cluster has "10.96.0.0/12", the inventory has "10.112.0.0/16"`
	pods := plantest.Edits{"#cluster", `pod_cidr = "10.245.0.0/16"`}
	const podsRefused = `the cluster has "10.244.0.0/16", the inventory has "10.245.0.0/16"`
	external := plantest.Edits{`"routes"`, `"external"`}
	dual := dualStackEdits("fd00:244::/56", "fd00:96::/112", "")
	domain := plantest.Edits{"#cluster", `domain = "corp.internal"`}
	dataDir := plantest.Edits{"#top", `etcd { data_dir = "/srv/etcd" }`}
	copied := func(w *plantest.World) { w.Put("cp", "/srv/etcd/member", fact.File{Exists: true, Type: "directory"}) }
	deleteNodes := func(w *plantest.World) { clear(w.Nodes) }
	apiDown := plantest.Stopped("cp", layout.APIServerPod)
	return []plantest.SettingCase{
		{Setting: "cluster.name", After: plantest.Edits{`"model"`, `"other"`}, Refused: `the cluster has "model", the inventory has "other"`},

		{Setting: "cluster.service_cidr", After: services, Refused: servicesRefused, Observe: func(o plan.Observed) {
			defaultServiceCIDR("10.96.0.0/12")(o)
			o.Cluster.Put(fact.Key{Kind: fact.KindObject, Name: "v1/Service/kube-system/kube-dns"}, fact.Object{Exists: true, Refused: "may not change once set"})
		}},
		{Setting: "cluster.service_cidr", Name: "API down", After: services, Hosts: apiDown, Refused: servicesRefused},
		{Setting: "cluster.service_cidr", Name: "limited, API down", After: services, Limit: []string{"node"}, Hosts: apiDown, Refused: servicesRefused},
		{Setting: "cluster.service_cidr", Name: "state lost", After: services, Refused: servicesRefused, Hosts: func(w *plantest.World) {
			apiDown(w)
			clear(w.Hosts["cp"].State.Resources)
			clear(w.Hosts["node"].State.Resources)
		}},
		{Setting: "cluster.service_cidr", Name: "applied by an earlier version", Before: services, After: services, Observe: defaultServiceCIDR("10.96.0.0/12"), Refused: servicesRefused},
		{Setting: "cluster.service_cidr", Name: "undoing that", Before: services, Observe: defaultServiceCIDR("10.96.0.0/12"), Named: "certificate loses 10.112.0.1"},
		{Setting: "cluster.service_cidr", Name: "widened by an earlier version", Before: plantest.Edits{"#cluster", `service_cidr = "10.96.0.0/12"`}, Observe: defaultServiceCIDR("10.96.0.0/16")},
		{Setting: "cluster.service_cidr", Name: "unfinished installation", After: services, Hosts: beforeAPIServer},
		{Setting: "cluster.service_cidr_v6", Before: dual, After: dualStackEdits("fd00:244::/56", "fd00:97::/112", ""), Refused: `has "fd00:96::/112", the inventory has "fd00:97::/112"`},

		{Setting: "cluster.pod_cidr", After: pods, Refused: podsRefused},
		{Setting: "cluster.pod_cidr", Name: "limited", After: pods, Limit: []string{"node"}, Refused: podsRefused},
		{Setting: "cluster.pod_cidr", Name: "API down", After: pods, Hosts: apiDown, Refused: podsRefused},
		{Setting: "cluster.pod_cidr", Name: "external network, API down", Before: external, After: slices.Concat(external, pods), Hosts: apiDown, Refused: podsRefused},
		{Setting: "cluster.pod_cidr", Name: "larger", After: plantest.Edits{"#cluster", `pod_cidr = "10.244.0.0/15"`}},
		{Setting: "cluster.pod_cidr", Name: "unfinished installation", After: pods, Hosts: beforeAPIServer},
		{Setting: "cluster.pod_cidr_v6", Before: dual, After: dualStackEdits("fd00:245::/56", "fd00:96::/112", ""), Refused: `has "fd00:244::/56", the inventory has "fd00:245::/56"`},
		{Setting: "cluster.pod_cidr_v6", Name: "added", After: dual, Refused: `the cluster has none, the inventory has "fd00:244::/56"; a node's pod subnet is immutable`},
		{Setting: "cluster.pod_cidr_v6", Name: "added without nodes", After: dual, Hosts: deleteNodes, Named: "host.pod_subnet_v6 changes from none"},
		{Setting: "host.pod_subnet", After: plantest.Edits{"#node", `pod_subnet = "10.244.9.0/24"`}, Refused: `the host has "10.244.1.0/24", the inventory has "10.244.9.0/24"`},
		{Setting: "host.pod_subnet", Name: "node deleted", After: plantest.Edits{"#node", `pod_subnet = "10.244.9.0/24"`}, Hosts: deleteNodes, Named: `from "10.244.1.0/24" to "10.244.9.0/24"`},
		{Setting: "host.pod_subnet_v6", Before: dual, After: dualStackEdits("fd00:244::/56", "fd00:96::/112", `pod_subnet_v6 = "fd00:244:0:9::/64"`), Refused: `the inventory has "fd00:244:0:9::/64"`},

		{Setting: "cluster.domain", After: domain, Refused: `the cluster has "cluster.local", the inventory has "corp.internal"`},
		{Setting: "cluster.domain", Name: "limited", After: domain, Limit: []string{"node"}, Refused: `"cluster.local"`},
		{Setting: "cluster.domain", Name: "unfinished installation", After: domain, Hosts: beforeAPIServer},

		{Setting: "etcd.data_dir", After: dataDir, Refused: `the host has "/var/lib/etcd", the inventory has "/srv/etcd"`},
		{Setting: "etcd.data_dir", Name: "limited", After: dataDir, Limit: []string{"node"}, Refused: `"/var/lib/etcd"`},
		{Setting: "etcd.data_dir", Name: "etcd stopped", After: dataDir, Hosts: plantest.Stopped("cp", layout.EtcdService), Refused: `"/var/lib/etcd"`},
		{Setting: "etcd.data_dir", Name: "copied while running", After: dataDir, Hosts: copied, Refused: "outdated"},
		{Setting: "etcd.data_dir", Name: "moved", After: dataDir, Named: `to "/srv/etcd"`, Hosts: func(w *plantest.World) {
			plantest.Stopped("cp", layout.EtcdService)(w)
			copied(w)
		}},
		{Setting: "etcd.data_dir", Name: "linked", After: dataDir, Hosts: copied, Named: `to "/srv/etcd"`, Observe: func(o plan.Observed) {
			o.Hosts["cp"].Facts.Put(fact.Key{Kind: fact.KindCondition, Name: settings.SameDataDirQuery}, []string{"same"})
		}},
		{Setting: "api_server.args.etcd-prefix", Hosts: editedByHand("cp", layout.ManifestPath(layout.APIServerPod), `"--allow-privileged=true"`, "--etcd-prefix=/old"), Refused: `has "/old", the inventory has "/registry"`},
	}
}

func nodeSettingCases() []plantest.SettingCase {
	kubelet := func(body string) plantest.Edits { return plantest.Edits{"#node", "kubelet {\n" + body + "\n}"} }
	runtime := func(settings string) plantest.Edits {
		return plantest.Edits{"#node", "runtime {\nsettings = { " + settings + " }\n}"}
	}
	docker := plantest.Edits{`"containerd"`, `"docker"`}
	cgroupfs := plantest.Edits{"#node", `runtime { cgroup_driver = "cgroupfs" }`}
	const driverRefused = `the host has "systemd", the inventory has "cgroupfs"`
	static := kubelet(`settings = { cpuManagerPolicy = "static" }`)
	staticFlag := kubelet(`args = { "cpu-manager-policy" = "static" }`)
	const policyRefused = `the host has "none", the inventory has "static"`
	kubeletStopped := plantest.Stopped("node", plan.KubeletUnit)
	return []plantest.SettingCase{
		{Setting: "runtime.cgroup_driver", After: cgroupfs, Refused: driverRefused},
		{Setting: "runtime.cgroup_driver", Name: "in a pool's kubelet settings", Refused: driverRefused,
			After: plantest.Edits{"#top", "pool \"p\" {\nkubelet {\nsettings = { cgroupDriver = \"cgroupfs\" }\n}\n}", "#node", `pool = "p"`}},
		{Setting: "runtime.cgroup_driver", Name: "one stopped node at a time", After: plantest.Edits{"#runtime", `cgroup_driver = "cgroupfs"`}, Limit: []string{"node"}, Hosts: kubeletStopped, Named: `to "cgroupfs"`},
		{Setting: "runtime.cgroup_driver", Name: "undoing an edit on the host", Hosts: editedByHand("node", layout.KubeletConfig, "systemd", "cgroupfs"), Named: `to "systemd"`},
		{Setting: "runtime.cgroup_driver", Name: "unfinished installation", After: cgroupfs, Hosts: beforeAPIServer},
		{Setting: "kubelet.settings.cgroupRoot", After: kubelet(`settings = { cgroupRoot = "/pods" }`), Refused: `the inventory has "/pods"`},
		{Setting: "kubelet.settings.cgroupsPerQOS", After: kubelet(`args = { "cgroups-per-qos" = false }`), Refused: `has "true", the inventory has "false"`},
		{Setting: "kubelet.settings.cpuManagerPolicy", After: static, Refused: policyRefused},
		{Setting: "kubelet.settings.cpuManagerPolicy", Name: "as a flag", After: staticFlag, Refused: policyRefused},
		{Setting: "kubelet.settings.cpuManagerPolicy", Name: "flag removed", Before: staticFlag, Refused: `the host has "static", the inventory has "none"`},
		{Setting: "kubelet.settings.cpuManagerPolicy", Name: "from a flag to a setting", Before: staticFlag, After: static},
		{Setting: "kubelet.settings.cpuManagerPolicy", Name: "default spelled out", After: kubelet(`settings = { cpuManagerPolicy = "none" }`)},
		{Setting: "kubelet.settings.cpuManagerPolicy", Name: "checkpoint kept", After: static, Hosts: kubeletStopped, Refused: policyRefused, Observe: func(o plan.Observed) {
			o.Hosts["node"].Facts.Put(fact.Key{Kind: fact.KindCondition, Name: settings.CheckpointsQuery}, []string{`cpu_manager_state:"policyName":"none"`, `memory_manager_state:"policyName":"None"`})
		}},
		{Setting: "kubelet.settings.cpuManagerPolicy", Name: "checkpoint removed", After: static, Hosts: kubeletStopped, Named: `to "static"`},
		{Setting: "kubelet.settings.memoryManagerPolicy", After: kubelet(`settings = { memoryManagerPolicy = "Static" }`), Refused: `has "None", the inventory has "Static"`},
		{Setting: "kubelet.args.root-dir", Hosts: editedByHand("node", layout.UnitDirectory+"/"+plan.KubeletUnit, "bin/kubelet", "bin/kubelet --root-dir=/data/kubelet"), Refused: `the host has "/data/kubelet"`},
		{Setting: "kubelet.settings", After: kubelet(`settings = { maxPods = 50 }`)},
		{Setting: "runtime.settings.root", After: runtime(`root = "/data/containerd"`), Refused: `has "/var/lib/containerd", the inventory has "/data/containerd"`},
		{Setting: "runtime.settings.root", Name: "default spelled out", After: runtime(`root = "/var/lib/containerd"`)},
		{Setting: "runtime.settings.root", Name: "runtime stopped", After: runtime(`root = "/data/containerd"`), Hosts: plantest.Stopped("node", plan.KubeletUnit, layout.ContainerdUnit), Named: `to "/data/containerd"`},
		{Setting: "runtime.settings.state", After: runtime(`state = "/run/other"`), Refused: `"/run/other"`},
		{Setting: "runtime.settings.snapshotter", After: runtime(`plugins = { "io.containerd.cri.v1.images" = { snapshotter = "native" } }`), Refused: `has "overlayfs"`},
		{Setting: "runtime.settings.data-root", Before: docker, After: slices.Concat(docker, runtime(`"data-root" = "/data/docker"`)), Refused: `has "/var/lib/docker"`},
		{Setting: "runtime.settings.storage-driver", Before: docker, After: slices.Concat(docker, runtime(`"storage-driver" = "vfs"`)), Refused: `"vfs"`},
	}
}

func disruptionCases() []plantest.SettingCase {
	top := func(text string) plantest.Edits { return plantest.Edits{"#top", text} }
	balancer := func(body string) plantest.Edits { return top("load_balancer \"nginx\" {\n" + body + "\n}") }
	oidc := func(name, body string) plantest.Edits {
		return top("authentication {\noidc \"" + name + "\" {\nissuer_url = \"https://id.example.com\"\n" + body + "\n}\n}")
	}
	const client = "client_id = \"k8s\"\n"
	login := oidc("corp", client+`groups_claim = "groups"`)
	const onCP, onBoth = `hosts = ["cp"]`, "hosts = [\"cp\", \"node\"]\n"
	cases := []plantest.SettingCase{
		{Setting: "cluster.endpoint", After: plantest.Edits{"#cluster", `endpoint = "api.example.com:6443"`}, Named: `cluster.endpoint changes from "10.88.0.10:6443" to "api.example.com:6443"`},
		{Setting: "cluster.cert_sans", Before: plantest.Edits{"#cluster", `cert_sans = ["a.example.com"]`}, Named: "certificate loses a.example.com"},
		{Setting: "cluster.cert_sans", Name: "added", After: plantest.Edits{"#cluster", `cert_sans = ["a.example.com"]`}},
		{Setting: "load_balancer.hosts", After: balancer(onCP), Named: `cluster.endpoint changes from "10.88.0.10:6443" to "10.88.0.10:8443"`},
		{Setting: "load_balancer.port", Before: balancer(onCP), After: balancer(onCP + "\nport = 9443"), Named: `load_balancer.port changes from "8443" to "9443"`},
		{Setting: "load_balancer.vip", Before: balancer(onBoth + `vip = "10.88.0.98"`), After: balancer(onBoth + `vip = "10.88.0.99"`), Named: "certificate loses 10.88.0.98"},
		{Setting: "api_server.args.service-account-issuer", Hosts: editedByHand("cp", layout.ManifestPath(layout.APIServerPod), "kubernetes.default.svc.cluster.local", "id.example.com"), Named: `from "https://id.example.com"`},
		{Setting: "api_server.args.api-audiences", After: top(`api_server { args = { "api-audiences" = "vault" } }`), Named: `to "vault"`},
		{Setting: "api_server.args.api-audiences", Name: "added", After: top(`api_server { args = { "api-audiences" = "vault,https://kubernetes.default.svc.cluster.local" } }`)},
		{Setting: "authentication.oidc.issuer_url", Before: login, Named: `issuer_url is no longer "https://id.example.com"`},
		{Setting: "authentication.oidc.issuer_url", Name: "added", After: login},
		{Setting: "authentication.oidc.client_id", Before: oidc("corp", client), After: oidc("corp", `client_id = "other"`), Named: `audiences changes from "k8s" to "other"`},
		{Setting: "authentication.oidc.audiences", Before: oidc("corp", `audiences = ["a", "b"]`), After: oidc("corp", `audiences = ["a"]`), Named: `from "a,b" to "a"`},
		{Setting: "authentication.oidc.name", Before: oidc("corp", client), After: oidc("staff", client), Named: `username_prefix changes from "corp:" to "staff:"`},
		{Setting: "authentication.oidc.username_prefix", Before: oidc("corp", client), After: oidc("corp", client+`username_prefix = "x:"`), Named: `to "x:"`},
		{Setting: "authentication.oidc.username_claim", Before: oidc("corp", client), After: oidc("corp", client+`username_claim = "email"`), Named: `from "sub" to "email"`},
		{Setting: "authentication.oidc.groups_claim", Before: login, After: oidc("corp", client), Named: `groups_claim changes from "groups" to none`},
		{Setting: "authentication.oidc.groups_prefix", Before: login, After: oidc("corp", client+"groups_claim = \"groups\"\ngroups_prefix = \"x:\""), Named: "groups_prefix changes"},
		{Setting: "authentication.token_file", Before: top("authentication {\ntoken_file = \"tokens.csv\"\nallow_static_tokens = true\n}"), Named: "token_file changes"},
		{Setting: "backup.keep", After: top("backup { keep = 2 }"), Named: `backup.keep changes from "5" to "2"`},
		{Setting: "backup.keep", Name: "raised", After: top("backup { keep = 9 }")},
		{Setting: "audit.max_age", After: top("audit { max_age = 7 }"), Named: `from "30" to "7"`},
		{Setting: "audit.max_backups", After: top("audit { max_backups = 2 }"), Named: `from "10" to "2"`},
		{Setting: "network.kind", After: plantest.Edits{`"routes"`, `"external"`}, Named: `network.kind changes to "external" on cp and node`},
		{Setting: "network.kind", Name: "from external", Before: plantest.Edits{`"routes"`, `"external"`}, Named: `from "external" to "routes"`},
		{Setting: "network.kind", Name: "to flannel", After: plantest.Edits{`"routes"`, `"flannel"`}},
		{Setting: "kube_proxy.mode", After: top(`kube_proxy { mode = "nftables" }`), Named: `from "iptables" to "nftables"`},
		{Setting: "kube_proxy.mode", Name: "none", After: top(`kube_proxy { mode = "none" }`), Named: `to "none"`},
		{Setting: "dns.kind", After: top(`dns { kind = "none" }`), Named: `dns.kind changes from "coredns" to "none"`},
		{Setting: "host.address", After: plantest.Edits{"10.88.0.20", "10.88.0.21"}, Named: `host.address changes from "10.88.0.20" to "10.88.0.21"`},
		{Setting: "host.roles", Before: plantest.Edits{`["worker"]`, `["master"]`, "#top", `load_balancer "local" {}`}, Named: `host.roles loses "master"`},
		{Setting: "host.taints", After: plantest.Edits{"#node", `taints = ["db=yes:NoExecute"]`}, Named: `adds "db"`},
		{Setting: "host.taints", Name: "NoSchedule", After: plantest.Edits{"#node", `taints = ["db=yes:NoSchedule"]`}},
		{Setting: "pool.taints", After: plantest.Edits{"#top", `pool "p" { taints = ["db=yes:NoExecute"] }`, "#node", `pool = "p"`}, Named: `adds "db"`},
	}
	flags := top(`api_server { args = { "oidc-issuer-url" = "https://old", "oidc-client-id" = "old", "oidc-username-claim" = "old", "oidc-username-prefix" = "old", "oidc-groups-claim" = "old", "oidc-groups-prefix" = "old" } }`)
	for _, flag := range strings.Fields("issuer-url client-id username-claim username-prefix groups-claim groups-prefix") {
		cases = append(cases, plantest.SettingCase{Setting: "api_server.args.oidc-" + flag, Before: flags, Named: "oidc-" + flag + " changes from"})
	}
	return cases
}

func settingCases() []plantest.SettingCase {
	return slices.Concat(clusterSettingCases(), nodeSettingCases(), disruptionCases())
}

func TestSettingChanges(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	for _, c := range settingCases() {
		t.Run(strings.TrimSpace(c.Setting+" "+c.Name), func(t *testing.T) {
			d := c.Delta(t)
			switch {
			case c.Refused == "" && len(d.Problems) > 0:
				t.Errorf("problems: %v", d.Problems)
			case c.Refused == "":
			case len(d.Problems) != 1 || !strings.HasPrefix(d.Problems[0].Summary, c.Setting+" can't change") || !strings.Contains(d.Problems[0].Summary, c.Refused) || d.Problems[0].Hint == "":
				t.Errorf("want one problem about %s with %q and a hint, got %v", c.Setting, c.Refused, d.Problems)
			}
			if c.Named == "" {
				if len(d.Disruptions) > 0 {
					t.Errorf("disruptions: %v", d.Disruptions)
				}
				return
			}
			i := slices.IndexFunc(d.Disruptions, func(d plan.Disruption) bool { return strings.Contains(d.Summary, c.Named) })
			listed := func(c plan.DestructiveChange) bool { return c.Impact == d.Disruptions[i].Impact }
			if i < 0 || !slices.ContainsFunc(d.Destructive(), listed) {
				t.Errorf("want a risk with %q and an impact, got %v", c.Named, d.Disruptions)
			}
		})
	}
}

// For every rule in inventory.ChangeRules, some code must detect a change of the rule's setting.
func TestEveryChangeRuleIsEnforced(t *testing.T) {
	enforcedBy := map[string]string{
		"host.name": "checkDepartures", "host.architecture": "checkSystem", "runtime.kind": "checkRuntime",
		"cluster.version": "Delta.Upgrade", "host.count": "Delta.Leaving", "host.for_each": "Delta.Leaving", "host.state": "resource.Node",
		"encryption.resources": "keyChanges", "authentication.config_file": "the cases of authentication.oidc, which compare the same file",
		"addon.name": "orphans", "addon.manifests": "orphans", "addon.chart": "orphans", "addon.repository": "orphans", "addon.version": "orphans", "addon.namespace": "orphans",
	}
	cases := settingCases()
	for _, rule := range inventory.ChangeRules() {
		tested := slices.ContainsFunc(cases, func(c plantest.SettingCase) bool {
			return c.Setting == rule.Setting && (rule.Mutability == inventory.Immutable && c.Refused != "" || rule.Mutability == inventory.Disruptive && c.Named != "")
		})
		if rule.Mutability != inventory.Mutable && !tested && enforcedBy[rule.Setting] == "" {
			t.Errorf("%s is %s, but no case of TestSettingChanges shows that the plan reports a change", rule.Setting, rule.Mutability)
		}
	}
}

// An unchanged inventory causes no refusal and no disruption, regardless of its settings.
func TestUnchangedSettings(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	for name, inv := range plantest.Variants(t) {
		t.Run(name, func(t *testing.T) {
			w, p := plantest.Living(t, inv), plantest.CompileWith(t, inv, plantest.ModelCA())
			if d := p.Diff(w.Observe(p)); len(d.Disruptions) > 0 || slices.ContainsFunc(d.Problems, func(p plan.Problem) bool { return strings.Contains(p.Summary, "can't change") }) {
				t.Errorf("problems %v, disruptions %v", d.Problems, d.Disruptions)
			}
		})
	}
}
