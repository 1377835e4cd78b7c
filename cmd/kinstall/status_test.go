package main

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/status"
)

// healthyCluster makes the fake etcd and API report a healthy cluster.
func healthyCluster(th *testHarness) {
	noChanges(th)
	th.fleet.observe = func(context.Context) error {
		cluster := fact.NewSet(fact.Host{})
		members := fact.EtcdMembers{Quorum: true, Leader: 1}
		for i, h := range th.inv.Hosts {
			cluster.Put(fact.Key{Kind: fact.KindNode, Name: h.Name}, fact.Node{Exists: true, Ready: true})
			if h.Has(inventory.RoleEtcd) {
				members.Members = append(members.Members, fact.EtcdMember{ID: uint64(i + 1), Name: h.Name, Healthy: true,
					PeerURLs: []string{"https://" + h.Address.String() + ":2380"}, Size: 20 << 20, InUse: 12 << 20, Quota: 2 << 30})
			}
		}
		cluster.Put(fact.EtcdMembersKey, members)
		th.fleet.observed.Cluster = cluster
		return nil
	}
}

// status -watch loads the inventory once, and then queries the hosts repeatedly until it is
// interrupted.
func TestStatusWatches(t *testing.T) {
	th := newTestHarness(t)
	healthyCluster(th)
	rounds := 0
	th.console.After = func(time.Duration) <-chan time.Time {
		if rounds++; rounds == 3 {
			th.signals <- syscall.SIGINT
			return nil
		}
		later := make(chan time.Time, 1)
		later <- time.Time{}
		return later
	}
	if code := th.run("status", "lab.hcl", "-watch", "-json"); code != exit.Interrupted {
		t.Errorf("exit code %d: %s", code, th.err.String())
	}
	lines := strings.Split(strings.TrimSpace(th.out.String()), "\n")
	if len(lines) != 3 {
		t.Fatalf("%d lines:\n%s", len(lines), th.out.String())
	}
	for _, line := range lines {
		var doc status.Document
		if err := json.Unmarshal([]byte(line), &doc); err != nil || !doc.Well {
			t.Errorf("%v: %s", err, line)
		}
	}
	observe, look := "observe shaolin,wudang,emei,huashan", "look at 5"
	if diff := cmp.Diff([]string{observe, look, observe, look, observe, look, "close"}, th.fleet.calls); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
}

func TestSupportBundle(t *testing.T) {
	const password = "correct-horse-battery"
	th := newTestHarness(t)
	write(t, "lab.hcl", labInventory+"\nscheduler {\n  env = { HTTPS_PROXY = \"http://user:"+password+"@proxy.example.com\" }\n}\n")
	healthyCluster(th)
	observe := th.fleet.observe
	th.fleet.observe = func(ctx context.Context) error {
		th.fleet.observed.Facts("huashan").Put(fact.Key{Kind: fact.KindCondition, Name: "kinstall.service.log"}, []string{"can't pull", "from https://user:" + password + "@registry.example.com"})
		return observe(ctx)
	}
	if code := th.run("status", "lab.hcl", "-support-bundle", "support.tgz"); code != 0 {
		t.Fatalf("exit code %d: %s", code, th.err.String())
	}
	if out, err := exec.Command("tar", "-xzf", "support.tgz").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for name, want := range map[string]string{
		"version.txt": "Kubernetes", "status.json": `"well": true`, "plan.json": "shaolin", "inventory.json": "HTTPS_PROXY", "logs/huashan/kinstall.service.log": "can't pull",
	} {
		content, err := os.ReadFile("kinstall-support/" + name)
		if err != nil || !strings.Contains(string(content), want) || strings.Contains(string(content), password) {
			t.Errorf("%s must have %q and no password: %v\n%.2000s", name, want, err, content)
		}
	}
	if code := th.run("status", "lab.hcl", "-support-bundle", "lab.hcl"); code == 0 || !strings.Contains(th.err.String(), "not overwritten") {
		t.Errorf("an existing file: exit code %d: %s", code, th.err.String())
	}
}
