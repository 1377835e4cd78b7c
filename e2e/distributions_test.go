package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/e2e/components"
	"github.com/kinstall/kinstall/plan"
)

// firewallScript prints firewalld's state and its runtime and permanent configuration.
const firewallScript = `sudo sh -c 'firewall-cmd --state; firewall-cmd --list-all-zones; firewall-cmd --list-all-policies; firewall-cmd --permanent --list-all-zones; ls /etc/firewalld/*'`

// TestDistributions tests a cluster with four operating systems:
//   - Debian 12
//   - Debian 13
//   - an imitation of Rocky Linux 9 (dnf, rpm, RHEL's paths and units)
//   - an imitation of Ubuntu 26.04 (Rust tools)
//
// The firewalls of the two imitations initially allow only SSH.
func TestDistributions(t *testing.T) {
	partOf(t, "distributions")
	buildPrevious(t)
	w := newMixedWorld(t, "e2e-distributions", map[string]string{
		"shaolin": "bookworm", "wudang": "ubuntu-like", "emei": "rhel9-like", "huashan": "trixie", "hengshan": "ubuntu-like",
	}, kubernetes("distributions")...)
	all := []string{"shaolin", "wudang", "emei", "huashan", "hengshan"}
	well := func(t *testing.T, when string, hosts ...string) {
		t.Helper()
		w.settles(t, 2*time.Minute, when)
		w.podsReachAll(t, hosts)
	}
	look := func(t *testing.T, host string) []string {
		t.Helper()
		return slices.Sorted(strings.SplitSeq(w.ssh(t, host, machineScript), "\n"))
	}
	var firewalld string
	var before []string // the state of hengshan before the installation
	tell(t, []chapter{
		{"before, the firewalls let in nothing but SSH", func(t *testing.T) {
			for host, address := range map[string]string{"emei": "10.88.0.13:8443", "wudang": "10.88.0.12:8443"} {
				w.ssh(t, host, "systemd-run --quiet --unit greeting python3 -m http.server 8443")
				eventually(t, 20*time.Second, "a server", func() string { return w.ssh(t, host, "ss -Hltn sport = 8443 | grep -q . || echo none") })
				if err := w.dial(t, address); err == nil {
					t.Errorf("port 8443 of %s is open", host)
				}
				w.ssh(t, host, "systemctl stop greeting")
			}
		}},
		{"the plan says how ufw lets the cluster in", func(t *testing.T) {
			var document struct{ Problems []plan.Problem }
			if err := json.Unmarshal([]byte(w.run(t, "plan", "-json", w.inventory).stdout), &document); err != nil {
				t.Fatal(err)
			}
			var closed []string
			for _, p := range document.Problems {
				closed = append(closed, p.Host)
				_, commands, _ := strings.Cut(p.Hint, "\n")
				w.ssh(t, p.Host, commands)
			}
			if diff := cmp.Diff([]string{"wudang", "hengshan"}, closed); diff != "" {
				t.Fatalf("hosts with problems (-want +got):\n%s\n%v", diff, document.Problems)
			}
			firewalld = w.ssh(t, "emei", firewallScript)
			before = look(t, "hengshan")
		}},
		{"a cluster", func(t *testing.T) {
			t.Logf("installed: %.1f s", w.apply(t).elapsed.Seconds())
			if r := w.apply(t); !strings.Contains(r.stdout, "No changes") {
				t.Errorf("a second apply: %s", r)
			}
			systems := w.mustKubectl(t, "--request-timeout=30s", "get", "nodes", "-o", `jsonpath={range .items[*]}{.metadata.name} {.status.nodeInfo.osImage}{"\n"}{end}`)
			for _, want := range []string{"emei Rocky Linux 9", "hengshan Ubuntu 26.04", "huashan Debian GNU/Linux 13", "shaolin Debian GNU/Linux 12", "wudang Ubuntu 26.04"} {
				if !strings.Contains(systems, want) {
					t.Errorf("no %s among the nodes:\n%s", want, systems)
				}
			}
			w.create(t, workloadManifest)
			w.podsReachAll(t, all)
		}},
		{"packages have come by dnf", func(t *testing.T) {
			installed := strings.Fields(w.ssh(t, "emei", "sudo rpm -qa --qf '%{NAME}\n'"))
			for _, name := range []string{"conntrack-tools", "container-selinux", "keepalived", "nginx", "nginx-mod-stream", "policycoreutils-python-utils", "socat"} {
				if !slices.Contains(installed, name) {
					t.Errorf("%s is not installed", name)
				}
			}
		}},
		{"SELinux' policy is told what the cluster does", func(t *testing.T) {
			said := w.ssh(t, "emei", `sudo sh -c 'semanage boolean -l -C -n; cat /var/log/restorecon'`)
			for _, want := range []string{"httpd_can_network_connect", "keepalived_connect_any", "restorecon /run/keepalived-kinstall.conf"} {
				if !strings.Contains(said, want) {
					t.Errorf("no %s in the policy:\n%s", want, said)
				}
			}
		}},
		{"firewalls are reloaded; firewalld removes everybody's rules, and they come back", func(t *testing.T) {
			w.ssh(t, "wudang", "ufw reload")
			w.ssh(t, "emei", "sudo firewall-cmd --reload")
			eventually(t, 2*time.Minute, "the rules of services", func() string {
				return w.ssh(t, "emei", "sudo iptables-save | grep -q KUBE-SVC || echo none")
			})
			w.podsReachAll(t, all)
		}},
		{"HAProxy takes nginx' place", func(t *testing.T) {
			w.edit(t, `load_balancer "nginx"`, `load_balancer "haproxy"`)
			w.apply(t)
			w.settles(t, 2*time.Minute, "with HAProxy")
			w.balancersAnswer(t)
		}},
		{"the next minor version of Kubernetes", func(t *testing.T) {
			version := components.Default().Kubernetes
			w.edit(t, components.PreviousKubernetes, version)
			t.Logf("upgraded: %.1f s", w.apply(t).elapsed.Seconds())
			upgradedTo(t, w, all, "v"+version)
			well(t, "after the upgrade", all...)
		}},
		{"each is rebooted", func(t *testing.T) {
			for _, host := range all {
				begin := time.Now()
				if err := w.lab.Reboot(t.Context(), host); err != nil {
					t.Fatal(err)
				}
				eventually(t, 3*time.Minute, host+"'s node is ready", func() string {
					r := w.kubectl(t, "get", "node", host, "-o", `jsonpath={.status.conditions[?(@.type=="Ready")].status} {.status.conditions[?(@.type=="Ready")].lastHeartbeatTime}`)
					if seen, ok := strings.CutPrefix(r.stdout, "True "); !ok || !after(seen, begin) {
						return r.String()
					}
					return ""
				})
				well(t, "after the reboot of "+host, all...)
				t.Logf("%s: all is well %.1f s after it was rebooted", host, time.Since(begin).Seconds())
			}
			w.balancersAnswer(t)
			if state := w.ssh(t, "wudang", "ufw status; iptables -S INPUT"); !strings.Contains(state, "Status: active") || !strings.Contains(state, "-P INPUT DROP") {
				t.Errorf("ufw: %s", state)
			}
		}},
		{"a machine of each family is reset, and the others keep running", func(t *testing.T) {
			w.edit(t, `["emei", "wudang"]`, `["shaolin", "wudang"]`) // move the virtual IP away from emei before the reset
			w.apply(t)
			w.mustRun(t, "reset", w.inventory, "-host", "emei,hengshan", "-packages", "-yes")
			if diff := cmp.Diff(firewalld, w.ssh(t, "emei", firewallScript)); diff != "" {
				t.Errorf("firewalld (-before +after):\n%s", diff)
			}
			if diff := cmp.Diff(before, look(t, "hengshan")); diff != "" {
				t.Errorf("hengshan (-before +after):\n%s", diff)
			}
			for _, host := range []string{"emei", "hengshan"} {
				_, rest := w.without(t, host)
				w.write(t, rest)
			}
			well(t, "without them", "shaolin", "wudang", "huashan")
		}},
	})
}

// balancersAnswer checks that the API responds through both load balancer hosts.
func (w *world) balancersAnswer(t *testing.T) {
	t.Helper()
	for _, address := range []string{"10.88.0.12", "10.88.0.13"} {
		w.mustKubectl(t, "--request-timeout=30s", "--server", "https://"+address+":8443", "get", "nodes")
	}
}

// dial opens a connection from the simulated workstation and closes it.
func (w *world) dial(t *testing.T, address string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // set a timeout, because ufw drops packets without a reply
	defer cancel()
	connection, err := w.lab.DialContext(ctx, "tcp", address)
	if err == nil {
		connection.Close()
	}
	return err
}

// podsReachAll waits until a pod on each host can reach the pods on the other hosts, and can reach
// a Service by name.
func (w *world) podsReachAll(t *testing.T, hosts []string) {
	t.Helper()
	eventually(t, 3*time.Minute, "pods on "+strings.Join(hosts, ", ")+" reach each other, and a service by its name", func() string {
		r := w.kubectl(t, "--request-timeout=20s", "get", "pods", "-l", "app=everywhere", "-o", podsOfNodes)
		if r.code != 0 {
			return r.String()
		}
		pods := nodesOfPods(r.stdout)
		for _, from := range hosts {
			var pings strings.Builder
			for _, to := range hosts {
				if pods[from].ip == "" || pods[to].ip == "" {
					return fmt.Sprintf("pods: %v", pods)
				}
				fmt.Fprintf(&pings, "ping -c 1 -W 2 %s >&2 && ", pods[to].ip)
			}
			r = w.kubectl(t, "--request-timeout=20s", "exec", pods[from].name, "--", "sh", "-c", pings.String()+"fetch http://web.default.svc.cluster.local")
			if r.code != 0 || !strings.HasPrefix(r.stdout, "web-") {
				return "from " + from + ": " + r.String()
			}
		}
		return ""
	})
}
