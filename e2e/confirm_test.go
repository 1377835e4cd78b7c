package e2e

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/confirm"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/pki"
)

// TestChangesConfirm tests changes that cut off kinstall's access to a host. The host must roll
// them back by itself.
func TestChangesConfirm(t *testing.T) {
	partOf(t, "changes")
	w := newWorld(t, "e2e-confirm", "testdata/confirm.hcl", operatorPart, containersPart)
	s := confirmStory{w}
	s.moveOperator(t)
	tell(t, []chapter{
		{"a bare install is confirmed and leaves nothing behind", s.fromBare},
		{"a route that leads packets to the operator elsewhere", s.route},
		{"the workstation crashes before it can confirm", s.crash},
		{"a rule that drops port 22", s.rule},
		{"a reboot before the confirmation", s.reboot},
		{"nothing of it is left", s.clean},
	})
}

type confirmStory struct{ *world }

const (
	// operatorElsewhere is kinstall's source address as the machines see it. The machines reach it
	// through their router. The test later assigns the address's range as a pod subnet, so that the
	// new pod route cuts kinstall off.
	operatorElsewhere = "10.77.5.1"

	goodSubnet = `pod_subnet = "10.77.20.0/24"`
	badSubnet  = `pod_subnet = "10.77.5.0/24"` // if songshan gets this subnet, taishan routes replies for kinstall to songshan

	// The constant undoing is a shell command that lists the files and units that the automatic
	// rollback has left on a host.
	undoing = `ls /var/lib/kinstall/revert/*/armed /var/lib/kinstall/revert/*/reverting /etc/systemd/system/kinstall-revert.service /etc/systemd/system/sysinit.target.wants/kinstall-revert.service 2>/dev/null; systemctl list-units --no-legend --state=active,activating,failed 'kinstall-revert*'`
)

// moveOperator gives the simulated workstation an address in another network.
func (s confirmStory) moveOperator(t *testing.T) {
	t.Helper()
	for _, command := range [][]string{
		{"ip", "address", "add", operatorElsewhere + "/32", "dev", "lo"},
		{"ip", "route", "replace", "10.95.0.0/24", "dev", "br0", "proto", "kernel", "scope", "link", "src", operatorElsewhere},
	} {
		if r := s.exec(t, command...); r.code != 0 {
			t.Fatal(r)
		}
	}
	if from := s.ssh(t, "taishan", "echo $SSH_CLIENT"); !strings.HasPrefix(from, operatorElsewhere+" ") {
		t.Fatalf("taishan sees the operator as %s", from)
	}
	// Make songshan drop forwarded packets for the bad pod subnet, as a node with real pods would.
	// Otherwise songshan would pass taishan's replies on to kinstall. songshan's own replies to
	// kinstall still get through.
	s.ssh(t, "songshan", "ip rule add iif eth0 lookup 9 && ip route add blackhole 10.77.5.0/24 table 9")
}

func (s confirmStory) fromBare(t *testing.T) {
	r := s.apply(t, "-verbose")
	printed := strings.Join(strings.Fields(r.stdout), " ")
	for _, want := range []string{"~ sysctl net.ipv4.ip_forward (auto-rollback)", "+ staticroutes pods (auto-rollback)", "rolls back the changes marked (auto-rollback) unless"} {
		if !strings.Contains(printed, want) {
			t.Errorf("the plan lacks %q: %s", want, r)
		}
	}
	for _, host := range []string{"taishan", "songshan"} {
		if found := s.ssh(t, host, undoing+"; true"); found != "" {
			t.Errorf("%s: left behind: %s", host, found)
		}
	}
	s.unchanged(t)
	sessions := s.ssh(t, "taishan", "journalctl --output=cat --unit='kinstall-revert-*.timer' | grep -c Started")
	t.Logf("from bare in %s, with %s sessions on taishan: %s", r.elapsed, sessions, r.stdout[strings.LastIndex(strings.TrimSpace(r.stdout), "\n")+1:])
}

// The method undone checks that an apply failed and that the host rolled the change back.
func (s confirmStory) undone(t *testing.T, r result, want ...string) {
	t.Helper()
	said := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
	for _, want := range append(want, "could not be reached over a new connection within 10s of the change", "the host rolled the change back automatically") {
		if !strings.Contains(said, want) {
			t.Errorf("%q is not said: %s", want, r)
		}
	}
	if r.code != 1 {
		t.Errorf("exit code %d", r.code)
	}
}

func (s confirmStory) route(t *testing.T) {
	script := s.ssh(t, "taishan", "cat /usr/local/lib/kinstall/network.sh /etc/kinstall/routes")
	s.edit(t, goodSubnet, badSubnet)
	r := s.run(t, "apply", "-yes", "-confirm-timeout", "10s", s.inventory)
	s.undone(t, r, "deleted the route 10.77.5.0/24 via 10.95.0.12", "increase -confirm-timeout")
	t.Logf("undone and reported after %s", r.elapsed)
	if found := s.ssh(t, "taishan", "ip route show 10.77.5.0/24; ip route show 10.77.20.0/24"); found != "10.77.20.0/24 via 10.95.0.12 dev eth0 metric 64" {
		t.Errorf("taishan's routes: %s", found)
	}
	if found := s.ssh(t, "taishan", "cat /usr/local/lib/kinstall/network.sh /etc/kinstall/routes"); found != script {
		t.Errorf("at boot, taishan would cut itself off:\n%s", found)
	}
	if r := s.run(t, "plan", s.inventory); !strings.Contains(r.stdout, "~ staticroutes pods (auto-rollback)") || !strings.Contains(r.stdout, "10.77.5.0/24 via") {
		t.Errorf("a plan takes the route for set: %s", r)
	}
	s.edit(t, badSubnet, goodSubnet)
	s.apply(t)
	s.unchanged(t)
}

// The method reachable returns an error if a connection to taishan can't be opened within a second.
func (s confirmStory) reachable(t *testing.T) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	conn, err := s.lab.DialContext(ctx, "tcp", "10.95.0.11:22")
	if err == nil {
		conn.Close()
	}
	return err
}

func (s confirmStory) crash(t *testing.T) {
	s.edit(t, goodSubnet, badSubnet)
	kinstall := s.lab.Exec(t.Context(), s.kinstall, "apply", "-yes", "-confirm-timeout", "15s", s.inventory)
	kinstall.Dir = s.dir
	if err := kinstall.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "taishan is cut off", func() string {
		if s.reachable(t) == nil {
			return "it is reachable"
		}
		return ""
	})
	if err := kinstall.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = kinstall.Wait() // returns an error, because the process was killed
	back := eventually(t, time.Minute, "taishan is reachable again", func() string {
		if err := s.reachable(t); err != nil {
			return err.Error()
		}
		return ""
	})
	t.Logf("reachable again %s after the crash", back)
	if found := s.ssh(t, "taishan", "ip route show 10.77.5.0/24"); found != "" {
		t.Errorf("taishan's route: %s", found)
	}
	s.edit(t, badSubnet, goodSubnet)
	eventually(t, time.Minute, "an apply of the corrected inventory", func() string {
		// Retry, because the killed apply keeps its locks until its SSH connections time out on the
		// hosts.
		if r := s.run(t, "apply", "-yes", s.inventory); r.code != 0 {
			return r.String()
		}
		return ""
	})
}

// The method rule checks that a host rolls back a firewall rule that blocks SSH. No inventory can
// express such a rule. The method therefore runs TestDropPort22 on the simulated workstation, and
// that test calls the executor directly.
func (s confirmStory) rule(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KINSTALL_CONFIRM_INVENTORY", s.inventory)
	s.undone(t, s.exec(t, self, "-test.run=^TestDropPort22$", "-test.count=1"),
		"create firewall:filter/INPUT -p tcp --dport 22 -j DROP", "deleted the rule filter/INPUT -p tcp --dport 22 -j DROP")
	if found := s.ssh(t, "taishan", "iptables -S INPUT"); strings.Contains(found, "DROP") {
		t.Errorf("taishan's rules: %s", found)
	}
}

// TestDropPort22 applies a firewall rule that blocks SSH. It is a helper that TestChangesConfirm
// runs on the simulated workstation, and is skipped otherwise.
func TestDropPort22(t *testing.T) {
	path := os.Getenv("KINSTALL_CONFIRM_INVENTORY")
	if path == "" {
		t.Skip("run by TestChangesConfirm")
	}
	inv, _, diags := inventory.Load(path, inventory.Options{Env: os.Environ()})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	store, err := pki.Open(inv.PKI.Dir, pki.Options{})
	if err != nil {
		t.Fatal(err)
	}
	hosts := fleet.New(inv, store, fleet.Options{ConfirmTimeout: 10 * time.Second})
	defer hosts.Close()
	rule := resource.FirewallRule{Table: "filter", Chain: "INPUT", Rule: []string{"-p", "tcp", "--dport", "22", "-j", "DROP"}}
	p := &plan.Plan{Inventory: inv, Steps: []plan.Step{{Host: "taishan", Resource: rule}}}
	release, err := hosts.Lock(t.Context(), p.Hosts(), "TestDropPort22")
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	observed, err := hosts.Observe(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	// Build the delta by hand. This plan has only the firewall rule, so Plan.Diff would delete all
	// other resources on the host.
	delta := &plan.Delta{Plan: p, Observed: observed, Items: []plan.Item{
		{Step: &p.Steps[0], Change: &resource.Change{Action: resource.Create}},
	}}
	if _, err := (&provision.Executor{Fleet: hosts}).Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
}

func (s confirmStory) reboot(t *testing.T) {
	const file, added = "/etc/sysctl.d/99-kinstall.conf", "/etc/sysctl.d/zz-confirm.conf"
	before := s.ssh(t, "taishan", "cat "+file)
	session := confirm.Session{Token: "reboot", Timeout: time.Hour}
	arm := s.lab.SSH(t.Context(), "taishan", "sh")
	arm.Stdin = strings.NewReader(session.Begin(confirm.Touched{Files: []string{file, added}}))
	if out, err := arm.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s.ssh(t, "taishan", "echo net.ipv4.ip_forward=0 >"+file+"; echo net.ipv4.ip_forward=0 >"+added)
	if err := s.lab.Reboot(t.Context(), "taishan"); err != nil {
		t.Fatal(err)
	}
	if found := s.ssh(t, "taishan", "cat "+file+"; ls "+added+" 2>/dev/null; true"); found != before {
		t.Errorf("after the reboot:\n%s", found)
	}
	if found := s.ssh(t, "taishan", "cat /proc/sys/net/ipv4/ip_forward"); found != "1" {
		t.Errorf("systemd-sysctl came too early: ip_forward is %s", found)
	}
	if found := s.ssh(t, "taishan", "systemctl list-units --no-legend --failed"); found != "" {
		t.Errorf("failed units: %s", found)
	}
}

func (s confirmStory) clean(t *testing.T) {
	if found := s.ssh(t, "taishan", undoing+"; true"); found != "" {
		t.Errorf("left behind: %s", found)
	}
	s.apply(t)
	if r := s.run(t, "plan", "-detailed-exitcode", s.inventory); r.code != 0 {
		t.Error(r)
	}
	if found := s.ssh(t, "taishan", "find /var/lib/kinstall/revert -path '*/kept/*' -type f"); found != "" {
		t.Errorf("put aside and never settled: %s", found)
	}
}
