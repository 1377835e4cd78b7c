package status_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/plan/status"
)

// vitals makes a control-plane node fail. The evidence is the output of the script about etcd.
func (w *world) vitals(number int, v fact.Vitals, evidence ...string) {
	m := &w.members.Members[number-1]
	w.observed.Vitals[m.Name], m.Healthy = v, !v.EtcdFails() && !v.Unreachable
	w.unit(m.Name, "etcd.service", fact.Unit{LoadState: "loaded", ActiveState: "active", UnitFileState: "enabled", MainPID: 7, Age: time.Hour})
	w.put(m.Name, fact.KindCondition, "etcd-disk", evidence)
	w.failed[resource.Check{Kind: resource.CheckAPIServer, Host: m.Name}] = v.APIErr
	if v.Unreachable {
		m.Size = 0
		w.host(m.Name, func(o *plan.Observation) { *o = plan.Observation{Err: errors.New("no answer")} })
	}
}

func TestCauses(t *testing.T) {
	const firstAid = "systemctl stop etcd"
	noEtcd := &fact.NotReadyError{Server: "master-2", Err: errors.New("waiting for etcd")}
	deadEndpoint := func(w *world) {
		w.vitals(1, fact.Vitals{Unreachable: true, KubeletSilent: true})
		h, _ := w.plan.Inventory.Host("master-1")
		w.plan.Inventory.Cluster.Endpoint.Address = h.Address
		w.failed[resource.Check{Kind: resource.CheckEndpoint}] = errors.New("timeout")
	}
	slowLeader := func(w *world, leader, others fact.Vitals) {
		w.vitals(1, others)
		w.vitals(2, leader)
		w.vitals(3, others)
		w.members.Leader = w.members.Members[1].ID
	}
	for _, c := range []struct {
		name    string
		change  func(*world)
		codes   string // a consequence has the suffix "<INDEX"
		says    string
		mayStop bool
	}{
		{"a hanging disk", func(w *world) { w.vitals(2, fact.Vitals{EtcdSilent: true}, "syncing") },
			"etcd-member-down", "master-2: its etcd member is down: it waits for its disk", true},
		{"a frozen member", func(w *world) { w.vitals(2, fact.Vitals{EtcdSilent: true}, "frozen") },
			"etcd-member-down", "a signal has stopped", true},
		{"a busy disk", func(w *world) { w.vitals(2, fact.Vitals{}, "syncing") }, "", "healthy: ", false},
		{"a slow disk and an earlier stall", func(w *world) {
			w.vitals(1, fact.Vitals{}, "stall 9s")
			w.vitals(2, fact.Vitals{SlowSync: time.Second / 2})
		}, "etcd-disk-slow etcd-disk-slow", "warning: master-1: etcd's disk", true},
		{"a slow member lags", func(w *world) {
			w.vitals(2, fact.Vitals{SlowSync: time.Second / 2})
			w.members.Members[1].Healthy = false
		}, "etcd-disk-slow etcd-member-down<0", "it lags behind the other members", true},
		{"a slow leader", func(w *world) {
			slowLeader(w, fact.Vitals{SlowSync: time.Second / 2, APIErr: noEtcd}, fact.Vitals{APIErr: noEtcd})
		}, "etcd-disk-slow api-down<0 api-server-not-ready<0 api-server-not-ready<0 pod-network-skipped<0", "a slow leader slows down all members", true},
		{"a leader that is too slow to answer, and an unrelated fault", func(w *world) {
			slowLeader(w, fact.Vitals{EtcdSilent: true, APILatency: time.Second}, fact.Vitals{APIErr: noEtcd})
			w.vitals(3, fact.Vitals{APIErr: errors.New("waiting for informer-sync")})
		}, "etcd-member-down api-server-not-ready<0 api-server-not-ready pod-network-skipped<0", "a slow leader slows down all members", true},
		{"a leader is being defragmented", func(w *world) {
			slowLeader(w, fact.Vitals{EtcdSilent: true, APIErr: noEtcd}, fact.Vitals{APILatency: time.Millisecond})
		}, "etcd-member-down api-server-not-ready<0 pod-network-skipped<0", "→ if requests to the API fail", true},
		{"the quorum needs the slow member", func(w *world) {
			w.vitals(1, fact.Vitals{Unreachable: true})
			w.vitals(2, fact.Vitals{SlowSync: time.Second / 2})
		}, "host-unreachable etcd-disk-slow", "now takes 500 ms", false},
		{"all disks are slow", func(w *world) {
			for i := range 3 {
				w.vitals(i+1, fact.Vitals{SlowSync: time.Second})
			}
		}, "etcd-disk-slow", "master-1, master-2, master-3", false},
		{"a partition and an unrelated fault", func(w *world) {
			w.vitals(2, fact.Vitals{EtcdLeaderless: true, APIErr: noEtcd, KubeletSilent: true})
			w.node("master-2", fact.Node{Message: "Kubelet stopped posting node status."})
			w.node("worker-1", fact.Node{Message: "container runtime network not ready"})
		}, "etcd-member-down api-server-not-ready<0 kubelet-unreachable<0 node-unhealthy<0 node-unhealthy pod-network-skipped<0", "2 of 3 ready", true},
		{"a frozen API server", func(w *world) { w.vitals(2, fact.Vitals{APIErr: errors.New("no answer within 4s")}) },
			"api-server-not-ready pod-network-skipped<0", "pkill -KILL kube-apiserver", false},
		{"a stopped etcd proxy", func(w *world) {
			w.vitals(2, fact.Vitals{APIErr: noEtcd})
			w.add("master-2", resource.Unit{Name: "kinstall-etcd-proxy.service"})
			w.add("master-2", resource.StaticPod{Name: "kube-scheduler", Node: "master-2", Path: "/etc/kubernetes/manifests/kube-scheduler.yaml", Manifest: "pod"})
			w.unit("master-2", "kinstall-etcd-proxy.service", fact.Unit{LoadState: "loaded", ActiveState: "inactive", UnitFileState: "enabled"})
			w.pod("master-2", "kube-scheduler", fact.Pod{UID: "x"})
		}, "api-server-not-ready component-down<0 pod-network-skipped<0", "is not ready: kinstall-etcd-proxy", false},
		{"a frozen etcd proxy", func(w *world) {
			w.vitals(2, fact.Vitals{APIErr: noEtcd})
			w.put("master-2", fact.KindCondition, "hung-daemons", []string{"kinstall-etcd-proxy.service"})
		}, "api-server-not-ready pod-network-skipped<0", "its etcd proxy hangs", false},
		{"a reloaded etcd proxy", func(w *world) { w.put("master-2", fact.KindCondition, "old-etcd-proxies", []string{"7"}) },
			"etcd-proxy-reloaded", "warning: master-2: its etcd proxy was reloaded", false},
		{"an etcd proxy that finds no member", func(w *world) {
			w.put("master-2", fact.KindCondition, "unready-etcd-proxy", []string{"unready"})
			w.unit("master-2", "kinstall-etcd-proxy.service", fact.Unit{LoadState: "loaded", ActiveState: "active", MainPID: 7, Age: time.Hour})
		}, "etcd-proxy-unready", "warning: master-2: its etcd proxy finds no ready member", false},
		{"a slow leader is no fault of the etcd proxy", func(w *world) {
			slowLeader(w, fact.Vitals{EtcdSilent: true, APIErr: noEtcd}, fact.Vitals{APILatency: time.Millisecond})
			w.put("master-2", fact.KindCondition, "unready-etcd-proxy", []string{"unready"})
			w.unit("master-2", "kinstall-etcd-proxy.service", fact.Unit{LoadState: "loaded", ActiveState: "active", MainPID: 7, Age: time.Hour})
		}, "etcd-member-down api-server-not-ready<0 pod-network-skipped<0", "→ if requests to the API fail", true},
		{"a flushed firewall", func(w *world) {
			rule := resource.FirewallRule{Table: "filter", Chain: "FORWARD", Rule: []string{"-j", "ACCEPT"}}
			for _, host := range []string{"master-1", "master-2", "master-3"} {
				w.add(host, rule)
				w.put(host, fact.KindFirewall, rule.ID().Name(), fact.Value{Exists: host == "master-1"})
				if host != "master-3" { // its rule is new in the inventory
					w.remember(host, rule, fact.Record{Digest: "present"})
				}
			}
		}, "", "note: kinstall's firewall rules are missing on master-2, for example", false},
		{"two frozen members", func(w *world) {
			w.vitals(1, fact.Vitals{EtcdSilent: true}, "frozen")
			w.vitals(2, fact.Vitals{EtcdSilent: true}, "frozen")
			w.members.Quorum, w.members.Leader = false, 0
		}, "etcd-no-quorum etcd-member-down", "these members. master-1: a signal has stopped", false},
		{"a node has been off for long", func(w *world) { w.vitals(2, fact.Vitals{Unreachable: true, KubeletSilent: true, NotReady: true}) },
			"host-unreachable", "can't reach it either", false},
		{"an election has ended", func(w *world) { w.observed.Vitals["master-2"] = fact.Vitals{EtcdLeaderless: true} }, "", "healthy: ", false},
		{"no member answers", func(w *world) {
			w.vitals(1, fact.Vitals{EtcdSilent: true}, "frozen")
			w.members.Members = nil
			w.observed.Cluster.Put(fact.EtcdErrorKey, "no member answers in time")
		}, "etcd-member-down etcd-unknown<0", "a signal has stopped", false},
		{"a link flaps", func(w *world) { w.vitals(2, fact.Vitals{}, "leaderless", "leaderless"); w.partialLoss() },
			"etcd-member-unstable", "master-2: its etcd member lost the leader 2 times", true},
		{"a link has flapped", func(w *world) { w.vitals(2, fact.Vitals{}, "leaderless", "leaderless") }, "", "note: master-2", false},
		{"the default endpoint is dead", func(w *world) { deadEndpoint(w); w.plan.Inventory.LoadBalancer.Kind = inventory.BalancerLocal },
			"host-unreachable endpoint-down<0 pod-network-skipped<0", "--context production@master-2", false},
		{"the workers' endpoint is dead", deadEndpoint, "endpoint-down host-unreachable pod-network-skipped<1", "critical: the API", false},
		{"no quorum", func(w *world) {
			w.vitals(1, fact.Vitals{EtcdSilent: true, APIErr: noEtcd}, "frozen")
			w.vitals(2, fact.Vitals{EtcdLeaderless: true, APIErr: noEtcd})
			w.vitals(3, fact.Vitals{Unreachable: true})
			w.members.Quorum, w.members.Leader, w.members.Members[0].Size = false, 0, 0
		}, "etcd-no-quorum host-unreachable etcd-member-down etcd-member-down<0 api-server-not-ready<0 api-server-not-ready<0 api-unknown<0 pod-network-skipped<0", "no quorum without master-1 and master-3", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.observed.Vitals = map[string]fact.Vitals{}
			c.change(w)
			doc := status.New(w.delta(), w.failed)
			var codes []string
			for _, f := range doc.Findings {
				if f.CausedBy != nil {
					f.Code += fmt.Sprint("<", *f.CausedBy)
				}
				codes = append(codes, f.Code)
			}
			var page bytes.Buffer
			if err := render.Status(&page, doc, render.Options{Width: 80}); err != nil {
				t.Fatal(err)
			}
			text := strings.Join(strings.Fields(page.String()), " ")
			if strings.Join(codes, " ") != c.codes || !strings.Contains(text, c.says) || strings.Contains(text, firstAid) != c.mayStop {
				t.Errorf("got %s, want %s, %q, and first aid: %t\n%s", codes, c.codes, c.says, c.mayStop, &page)
			}
			if strings.HasPrefix(c.name, "a partition") {
				golden(t, "a-partition.txt", page.Bytes())
			}
		})
	}
}
