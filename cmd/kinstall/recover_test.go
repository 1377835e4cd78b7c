package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/pki"
)

// withCopies creates a pki directory and stores a copy of it on each fake control-plane node. Each
// copy includes a lock file with the given content.
func (th *testHarness) withCopies(lock string) {
	t := th.t
	t.Helper()
	inv, _, _ := inventory.Load("lab.hcl", inventory.Options{})
	store, err := pki.Open(t.TempDir()+"/pki", pki.Options{})
	if err == nil {
		err = store.Create(plan.NewAuthority(inv, plan.AuthorityEtcd))
	}
	if err != nil {
		t.Fatal(err)
	}
	th.fleet.pki, th.fleet.copies = plan.Observed{Hosts: map[string]plan.Observation{}}, map[string][2][]byte{}
	for _, h := range plan.ControlPlane(inv) {
		content, key, err := store.Copy(resource.PKICopy{Lock: []byte(lock)}, nil)
		if err != nil {
			t.Fatal(err)
		}
		header, _, _ := bytes.Cut(content, []byte("\n"))
		facts := fact.NewSet(fact.Host{})
		facts.Put(fact.Key{Kind: fact.KindKeyring, Name: resource.PKICopyPath}, fact.Value{Exists: true, Value: string(header)})
		facts.Put(fact.Key{Kind: fact.KindFile, Name: resource.PKICopyKeyPath}, fact.File{Exists: true, SHA256: resource.SHA256(key)})
		th.fleet.pki.Hosts[h.Name], th.fleet.copies[h.Name] = plan.Observation{Facts: facts}, [2][]byte{content, key}
	}
}

func TestRecoverSkipsNodesThatAreDownOrDamaged(t *testing.T) {
	th := newTestHarness(t)
	th.withCopies("subnets = {}\n")
	if code := th.run("kubeconfig", "lab.hcl"); code != exit.Failure || !strings.Contains(th.err.String(), "kinstall recover lab.hcl") {
		t.Errorf("kubeconfig without pki/: exit code %d\n%s", code, th.err.String())
	}
	th.fleet.pki.Hosts["shaolin"] = plan.Observation{Err: errors.New("shaolin: no route to host")}
	damaged := th.fleet.copies["wudang"]
	th.fleet.copies["wudang"] = [2][]byte{damaged[0][:len(damaged[0])-100], damaged[1]}
	if code := th.run("recover", "lab.hcl"); code != exit.OK || !strings.Contains(th.out.String(), "the copy on emei:\n  the etcd CA\n") || !strings.Contains(th.err.String(), "shaolin: no route") {
		t.Errorf("exit code %d\n%s%s", code, th.out.String(), th.err.String())
	}
	if code := th.run("recover", "lab.hcl"); code != exit.OK || strings.Contains(th.out.String(), "Recovered") {
		t.Errorf("a second time: exit code %d\n%s", code, th.out.String())
	}
}

func TestNoControlPlaneNodeAnswers(t *testing.T) {
	th := newTestHarness(t)
	th.withCopies("")
	for name := range th.fleet.pki.Hosts {
		th.fleet.pki.Hosts[name] = plan.Observation{Err: errors.New("no route to host")}
	}
	if code := th.run("recover", "lab.hcl"); code != exit.Unreachable {
		t.Errorf("recover: exit code %d\n%s", code, th.err.String())
	}
	if code := th.run("kubeconfig", "lab.hcl"); code != exit.OK || !strings.Contains(th.err.String(), "could not check whether") {
		t.Errorf("kubeconfig: exit code %d\n%s", code, th.err.String())
	}
}

func TestRecoverMergesTheLockFile(t *testing.T) {
	const inCluster = `subnets = { "emei" = "10.244.1.0/24", "shaolin" = "10.244.2.0/24" }` + "\n"
	for name, c := range map[string]struct{ local, added string }{
		"a merge conflict":       {"<<<<<<< HEAD\n", ""},
		"outdated":               {`subnets = { "emei" = "10.244.9.0/24", "wudang" = "10.244.2.0/24", "removed" = "10.244.7.0/24" }`, ""},
		"a host added by -limit": {`subnets = { "huashan" = "10.244.3.0/24" }`, `"huashan"="10.244.3.0/24"`},
	} {
		th := newTestHarness(t)
		th.withCopies(inCluster)
		write(t, "lab.lock.hcl", c.local)
		code := th.run("recover", "lab.hcl")
		content, err := os.ReadFile("lab.lock.hcl")
		want := `subnets={"emei"="10.244.1.0/24"` + c.added + `"shaolin"="10.244.2.0/24"}`
		if code != exit.OK || err != nil || !strings.Contains(strings.Join(strings.Fields(string(content)), ""), want) {
			t.Errorf("%s: exit code %d, %v\n%s%s", name, code, err, content, th.err.String())
		}
	}
}

func TestRecoverKeepsAnInvalidLockFile(t *testing.T) {
	th := newTestHarness(t)
	th.withCopies(`subnets = { "emei" = "10.244.1.0/24" }`)
	// The clock does not advance, so the names of the kept files must differ by more than the time.
	for _, c := range []struct {
		local string
		kept  bool
	}{
		{"<<<<<<< HEAD\nsubnets = {}\n=======\n>>>>>>> main\n", true},
		{`subnets = { "emei" = "10.244.1.0/24", "wudang" = "10.244.1.0/24" }`, true},
		{"attribute_of_a_newer_version = true\n", true},
		{"\xff\xfe\x00", true},
		{`subnets = { "emei" = "10.244.9.0/24" }`, false},
	} {
		before, _ := filepath.Glob("lab.lock.hcl.*")
		write(t, "lab.lock.hcl", c.local)
		if code := th.run("recover", "lab.hcl"); code != exit.OK {
			t.Fatalf("%q: exit code %d\n%s", c.local, code, th.err.String())
		}
		after, _ := filepath.Glob("lab.lock.hcl.*")
		kept := slices.ContainsFunc(after, func(path string) bool {
			content, _ := os.ReadFile(path)
			return string(content) == c.local && strings.Contains(th.out.String(), path)
		})
		if added := len(after) > len(before); kept != c.kept || added != c.kept {
			t.Errorf("%q: files before %q, after %q\n%s", c.local, before, after, th.out.String())
		}
	}
}

func TestRecoverKeepsGracefulShutdown(t *testing.T) {
	if !mergeLocks(&inventory.Inventory{}, inventory.Lock{GracefulShutdown: true}, inventory.Lock{}).GracefulShutdown {
		t.Error("recover drops graceful_shutdown from the lock file")
	}
}
