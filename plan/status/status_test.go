package status_test

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/status"
)

func unreachable(o *plan.Observation) {
	*o = plan.Observation{Err: errors.New("master-1: connect to 192.168.10.11:22: no route to host")}
}

// Each case consists of a fault and the expected first line of the status. Some cases also have
// golden files for the text and JSON output.
var stories = []struct {
	name   string
	change func(*world)
	first  string
	golden bool
}{
	{"healthy", func(*world) {}, "healthy: cluster production, Kubernetes 1.37.3, 7 hosts, 2026-12-21 09:26:53 UTC", true},
	{"idle policies", func(w *world) {
		w.put(plan.Cluster, fact.KindNetworkPolicies, "", fact.NetworkPolicies{Count: 3, Namespaces: []string{"pay", "shop"}})
	}, "healthy: cluster production, Kubernetes 1.37.3, 7 hosts, 2026-12-21 09:26:53 UTC", true},
	{"a member is down", func(w *world) {
		w.members.Members[1].Healthy = false
		w.unit("master-2", "etcd.service", fact.Unit{LoadState: "loaded", ActiveState: "failed", UnitFileState: "enabled", Result: "exit-code", ExecMainCode: 1, ExecMainStatus: 2})
	}, "error:    master-2: its etcd member is down: etcd.service failed: exit code 2", false},
	{"no quorum", func(w *world) {
		w.members.Quorum, w.members.Leader = false, 0
		w.members.Members[0].Healthy, w.members.Members[1].Healthy, w.members.Members[2].Healthy = false, false, false
	}, "critical: etcd has no quorum: 0 of 3 members are healthy [etcd-no-quorum]", false},
	{"etcd is silent", func(w *world) { w.members = fact.EtcdMembers{} }, "critical: etcd does not respond [etcd-down]", false},
	{"an alarm", func(w *world) {
		w.members.Full, w.members.Alarms = true, []string{"NOSPACE on master-2"}
	}, "critical: etcd has raised the alarm NOSPACE on master-2 [etcd-alarm]", false},
	{"a fragmented database", func(w *world) { w.members.Members[2].Size = 1800 << 20 },
		"warning:  etcd's database has 31 MiB in use, but takes 1.8 GiB of its 2.0 GiB", false},
	{"a large database", func(w *world) { w.members.Members[2].Size, w.members.Members[2].InUse = 1800<<20, 1700<<20 },
		"warning:  etcd's database uses 1.8 GiB of its 2.0 GiB quota [etcd-almost-full]", false},
	{"a disk is nearly full", func(w *world) {
		w.host("worker-1", func(o *plan.Observation) {
			o.Facts.Host.DiskUsed["/var/lib"], o.Facts.Host.DiskFree["/var/lib"] = 94, 3<<30
		})
	}, "warning:  worker-1: /var/lib is 94 % full, 3.0 GiB are free [disk-almost-full]", false},
	{"a clock is off", func(w *world) {
		w.host("master-3", func(o *plan.Observation) { o.Skew = -90 * time.Second })
	}, "warning:  master-3: its clock is off by 1m30s (allowed: 2s) [host-clock]", false},
	{"a certificate ends tomorrow", func(w *world) {
		w.certificate("master-1", w.apiServerCertificate("master-1"), now.Add(day))
		w.certificate("master-2", w.apiServerCertificate("master-2"), now.Add(12*day))
	}, "warning:  master-1: its certificate apiserver.crt expires tomorrow, 2026-12-22;", true},
	{"a certificate has expired", func(w *world) {
		w.certificate("master-1", w.apiServerCertificate("master-1"), now.Add(-day))
	}, "error:    master-1: its certificate apiserver.crt expired on 2026-12-20", false},
	{"a renewal fails", func(w *world) {
		w.unit("worker-1", plan.RenewalService, fact.Unit{LoadState: "loaded", ActiveState: "failed"})
	},
		"warning:  worker-1: its renewal of certificates fails [renewal-fails]", false},
	{"a CA expires soon", func(w *world) {
		w.add(plan.Operator, resource.Authority{Name: "etcd", CommonName: "etcd", Exists: true,
			Certificate: w.sign(&x509.Certificate{Subject: pkix.Name{CommonName: "etcd"}, IsCA: true, BasicConstraintsValid: true, NotAfter: now.Add(12 * day)})})
	}, `warning:  the CA "etcd" expires on 2027-01-02, in 12 days [ca-expires]`, false},
	{"a node is not ready", func(w *world) {
		w.node("worker-1", fact.Node{Message: "container runtime network not ready"})
	}, "error:    worker-1: NotReady: container runtime network not ready", false},
	{"a kubelet has failed", func(w *world) {
		w.node("worker-1", fact.Node{Message: "Kubelet stopped posting node status."})
		w.unit("worker-1", plan.KubeletUnit, fact.Unit{LoadState: "loaded", ActiveState: "inactive", UnitFileState: "enabled"})
	}, "error:    worker-1: kubelet.service is inactive: NotReady: Kubelet stopped", false},
	{"a forgotten worker has returned", func(w *world) {
		w.observed.Cluster.Put(fact.NodesKey, map[string]fact.Node{"worker-1": {}, "worker-9": {Ready: true}})
	}, "error:    the Node worker-9 is not in the inventory, but gets pods", false},
	{"a worker was cloned", func(w *world) {
		w.host("worker-1", func(o *plan.Observation) { o.Facts.Host.MachineID = "aaaa" })
		w.node("worker-1", fact.Node{Ready: true, MachineID: "bbbb"})
	}, "error:    worker-1: two machines act as this node: its status comes from the", false},
	{"a virtual kubelet", func(w *world) {
		w.observed.Cluster.Put(fact.NodesKey, map[string]fact.Node{"virtual": {Ready: true, Taints: []fact.Taint{{Key: "provider", Effect: "NoSchedule"}}}})
	}, "healthy: cluster production, Kubernetes 1.37.3, 7 hosts, 2026-12-21 09:26:53 UTC", false},
	{"one API endpoint is blocked", func(w *world) { w.partialLoss() }, "error:    worker-1: some connections from pods to the API fail", false},
	{"an API endpoint fails after a restart", func(w *world) {
		w.partialLoss()
		w.pod("master-1", "kube-apiserver", fact.Pod{UID: "1", Running: true, Age: time.Minute})
	}, "healthy: cluster production, Kubernetes 1.37.3, 7 hosts, 2026-12-21 09:26:53 UTC", false},
	{"stale iptables rules", func(w *world) { w.put("worker-1", fact.KindCondition, "stale-rules", []string{"legacy"}) },
		"error:    worker-1: iptables-legacy has stale rules of kube-proxy, which may", false},
	{"a node is under pressure", func(w *world) {
		w.node("worker-1", fact.Node{Ready: true, Pressure: []string{"DiskPressure: kubelet has disk pressure"}})
	}, "error:    worker-1: DiskPressure: kubelet has disk pressure [node-unhealthy]", false},
	{"an add-on does not start", func(w *world) {
		web := resource.Object{APIVersion: "apps/v1", Kind: "Deployment", Namespace: "shop", Name: "web", Addon: true}
		w.add(plan.Cluster, web)
		w.put(plan.Cluster, fact.KindObject, web.ID().Name(), fact.Object{Exists: true})
		w.put(plan.Cluster, fact.KindWorkload, web.ID().Name(), fact.Workload{Trouble: "its pods are not ready: Available: 0/1"})
	}, "error:    Deployment shop/web: its pods are not ready: Available: 0/1", false},
	{"no host has the VIP", func(w *world) {
		w.host("balancer-1", func(o *plan.Observation) { o.Facts.Host.Addresses = o.Facts.Host.Addresses[:1] })
	}, "critical: no host has the virtual IP 192.168.10.40 [vip-on-no-host]", false},
	{"two hosts have the VIP", func(w *world) {
		w.host("balancer-2", func(o *plan.Observation) {
			o.Facts.Host.Addresses = append(o.Facts.Host.Addresses, "192.168.10.40")
		})
	}, "error:    multiple hosts (balancer-1, balancer-2) have the virtual IP", false},
	{"an API server is not ready", func(w *world) {
		w.failed[resource.Check{Kind: resource.CheckAPIServer, Host: "master-3"}] = &fact.NotReadyError{Server: "master-3", Err: errors.New("waiting for etcd")}
	}, "error:    master-3: its API server is not ready: waiting for etcd", false},
	{"the endpoint is silent", func(w *world) {
		w.failed[resource.Check{Kind: resource.CheckEndpoint}] = errors.New("connection refused")
	}, "critical: the API does not respond at api.k8s.example.com:8443: connection", false},
	{"a balancer has failed", func(w *world) {
		w.unit("balancer-2", "nginx.service", fact.Unit{LoadState: "loaded", ActiveState: "inactive", UnitFileState: "enabled"})
	}, "error:    balancer-2: nginx.service is inactive [component-down]", false},
	{"a host is down", func(w *world) {
		w.host("master-1", unreachable)
		w.partialLoss()
		w.members.Members[0].Healthy, w.members.Leader = false, 2
		w.node("master-1", fact.Node{Message: "Kubelet stopped posting node status."})
	}, "error:    master-1: can't be reached: connect to 192.168.10.11:22: no route to", true},
	{"nothing is installed", func(w *world) {
		for name := range w.observed.Hosts {
			w.host(name, func(o *plan.Observation) { o.Facts.Host.State = fact.State{} })
		}
	}, "critical: nothing is installed yet [not-installed]", false},
	{"a bad day", func(w *world) {
		w.host("balancer-1", func(o *plan.Observation) { o.Facts.Host.Addresses = o.Facts.Host.Addresses[:1] })
		w.host("worker-1", func(o *plan.Observation) {
			o.Facts.Host.DiskUsed["/var/lib"], o.Facts.Host.DiskFree["/var/lib"] = 94, 3<<30
		})
		w.node("worker-1", fact.Node{Message: "container runtime network not ready"})
		w.certificate("master-1", w.apiServerCertificate("master-1"), now.Add(day))
	}, "critical: no host has the virtual IP 192.168.10.40 [vip-on-no-host]", true},
	{"the worst first", func(w *world) {
		w.host("worker-1", func(o *plan.Observation) { o.Facts.Host.DiskUsed["/"] = 100 })
		w.node("worker-1", fact.Node{Message: "\x1b[2Jnothing to see\nwell"})
		w.host("balancer-1", func(o *plan.Observation) {
			o.Facts.Host.Addresses = o.Facts.Host.Addresses[:len(o.Facts.Host.Addresses)-1]
		})
	}, "critical: no host has the virtual IP 192.168.10.40 [vip-on-no-host]", true},
}

func TestStatus(t *testing.T) {
	for _, s := range stories {
		t.Run(s.name, func(t *testing.T) {
			w := newWorld(t)
			s.change(w)
			doc := status.New(w.delta(), w.failed)
			var page bytes.Buffer
			if err := render.Status(&page, doc, render.Options{Width: 80}); err != nil {
				t.Fatal(err)
			}
			lines := strings.Split(page.String(), "\n")
			if lines[0] != s.first {
				t.Errorf("the first line is\n%s\nwant\n%s\nof\n%s", lines[0], s.first, page.String())
			}
			if doc.Well != strings.HasPrefix(s.first, "healthy: ") || doc.Well != (len(doc.Findings) == 0) {
				t.Errorf("healthy: %t, findings %v", doc.Well, doc.Findings)
			}
			for _, line := range lines {
				if utf8.RuneCountInString(line) > 80 || strings.ContainsAny(line, "\x1b\r") {
					t.Errorf("not a line of 80 columns: %q", line)
				}
			}
			if len(lines) > 40 {
				t.Errorf("%d lines are no page", len(lines))
			}
			if s.golden {
				name := strings.ReplaceAll(s.name, " ", "-")
				golden(t, name+".txt", page.Bytes())
				document, err := json.MarshalIndent(doc, "", "  ")
				if err != nil {
					t.Fatal(err)
				}
				golden(t, name+".json", append(document, '\n'))
			}
		})
	}
}

// A host has no renewal timer with an external signer, or if the user has turned it off.
func TestStatusSaysWhatToSchedule(t *testing.T) {
	w := newWorld(t)
	advises := func() bool {
		return strings.Contains(strings.Join(status.New(w.delta(), w.failed).Notes, "\n"), "-renewals-only -yes` once a day")
	}
	if advises() {
		t.Error("status advises a scheduled apply, although the hosts renew their certificates")
	}
	w.host("master-1", func(o *plan.Observation) { delete(o.Facts.Host.State.Resources, "unit:kinstall-renewal.timer") })
	if !advises() {
		t.Error("status does not say that the user must schedule the renewals")
	}
}

// A single fault produces a single finding, even if it makes several checks fail.
func TestOneCauseOneFinding(t *testing.T) {
	for _, name := range []string{"a member is down", "a kubelet has failed", "a host is down", "a balancer has failed"} {
		for _, s := range stories {
			if s.name != name {
				continue
			}
			w := newWorld(t)
			s.change(w)
			if found := status.New(w.delta(), w.failed).Findings; len(found) != 1 {
				t.Errorf("%s: %d findings: %v", name, len(found), found)
			}
		}
	}
}

// status.Checks skips unreachable hosts. It also never returns etcd's health check, because that
// check can disarm an etcd alarm and status must change nothing.
func TestChecksSkipEtcdAndUnreachableHosts(t *testing.T) {
	w := newWorld(t)
	w.host("master-1", unreachable)
	var got []string
	for _, c := range status.Checks(w.delta()) {
		got = append(got, strings.TrimSpace(string(c.Kind)+" "+c.Host))
	}
	want := []string{"apiserver master-2", "apiserver master-3", "endpoint balancer-1", "endpoint balancer-2", "endpoint"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("checks (-want +got):\n%s", diff)
	}
}

// In a large cluster, the table lists only the hosts that need attention.
func TestLargeClusterListsOnlyHostsThatNeedAttention(t *testing.T) {
	doc := status.Document{Cluster: "large", Well: true}
	for i := range 500 {
		host := status.Host{Name: "worker-" + string(rune('a'+i%26)), Node: &status.Node{Ready: true}}
		if i == 300 {
			host.Name, host.Node.Cordoned = "special", true
		}
		doc.Hosts = append(doc.Hosts, host)
	}
	var page bytes.Buffer
	if err := render.Status(&page, doc, render.Options{Width: 80}); err != nil {
		t.Fatal(err)
	}
	if text := page.String(); !strings.Contains(text, "special") || !strings.Contains(text, "499 more hosts") || strings.Count(text, "\n") > 40 {
		t.Errorf("got\n%s", text)
	}
	doc.Hosts = slices.Repeat([]status.Host{{Name: "changed", Changes: 1}}, 17)
	page.Reset()
	if err := render.Status(&page, doc, render.Options{Width: 80}); err != nil || !strings.Contains(page.String(), "and 1 more host; -json lists them") {
		t.Errorf("one host too many: %v\n%s", err, page.String())
	}
}

// The example in docs/guides/status.md matches the real output.
func TestDocsExampleMatchesOutput(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/status.md")
	if err != nil {
		t.Fatal(err)
	}
	printed, err := os.ReadFile("testdata/a-bad-day.txt")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(page), "```\n"+string(printed)+"```\n") {
		t.Errorf("docs/guides/status.md does not show\n%s", printed)
	}
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	plantest.Golden(t, filepath.Join("testdata", name), got)
}

func TestHintsQuoteTheInventory(t *testing.T) {
	quoted := 0
	for _, s := range stories {
		w := newWorld(t)
		s.change(w)
		w.delta().Plan.Inventory.Path = "my cluster.hcl"
		text, err := json.Marshal(status.New(w.delta(), w.failed))
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(text, []byte(" my cluster.hcl")) {
			t.Errorf("%s: the path is not quoted", s.name)
		}
		quoted += bytes.Count(text, []byte("'my cluster.hcl'"))
	}
	if quoted == 0 {
		t.Error("no hint names the inventory")
	}
}

func TestPartialLossSaysWhatWasChecked(t *testing.T) {
	w := newWorld(t)
	w.partialLoss()
	if hint := status.New(w.delta(), w.failed).Findings[0].Hint; !strings.Contains(hint, "On worker-1, forwarding is on, and no counter") {
		t.Errorf("got the hint %q", hint)
	}
}
