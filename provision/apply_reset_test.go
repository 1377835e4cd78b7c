package provision

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/reset"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/packages"
)

// The method contents returns the mode and content of a host's files and directories, by path. It
// omits /run and the test's own files.
func (h *testHost) contents(t *testing.T) map[string]string {
	t.Helper()
	found := map[string]string{}
	var walk func(at string)
	walk = func(at string) {
		entries, err := os.ReadDir(h.path(at))
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range entries {
			path := at + entry.Name()
			info, err := entry.Info()
			if err != nil {
				t.Fatal(err)
			}
			switch {
			case path == "/bin" || path == "/journal" || path == "/timers" || path == "/run":
			case entry.IsDir():
				found[path+"/"] = info.Mode().String()
				walk(path + "/")
			default:
				found[path] = info.Mode().String() + " " + h.read(t, h.path(path))
			}
		}
	}
	walk("/")
	return found
}

// customizedFleet returns a control-plane node and a worker with kinstall applied, and the files
// that each host had before. Before the installation, the hosts get customizations that a reset
// must restore: a file that kinstall replaces, a disk for etcd and a kernel parameter.
func customizedFleet(t *testing.T) (f *testFleet, before map[string]map[string]string) {
	t.Helper()
	f = newUnlockedFleet(t, fleet.Options{}, "shaolin", "huashan")
	f.inventory.Hosts[0].Roles = []string{inventory.RoleEtcd}
	before = map[string]map[string]string{}
	for name, h := range f.hosts {
		h.program(t, "systemctl", systemctl)
		for _, program := range []string{"iptables-save", "ip6tables-save", "ip"} {
			h.program(t, program, "")
		}
		for path, content := range map[string]string{"/etc/daemon.json": "the user's\n", "/proc/sys/net/ipv4/ip_forward": "0\n", "/disk/lost+found/x": "", "/etc/systemd/system/sysinit.target.wants/x": ""} {
			if err := os.MkdirAll(h.path(path[:strings.LastIndex(path, "/")]), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(h.path(path), []byte(content), 0o640); err != nil {
				t.Fatal(err)
			}
		}
		before[name] = h.contents(t)
		f.step(plan.Cluster, resource.Host{Name: name})
		f.step(name, resource.File{Path: h.path("/etc/daemon.json"), Content: "{}\n"})
		f.step(name, resource.File{Path: h.path("/etc/new/deep/er.conf"), Content: "x\n"})
		f.step(name, resource.Directory{Path: h.path("/disk"), Ownership: resource.Ownership{Mode: 0o700}})
		f.step(name, resource.Directory{Path: h.path("/var/lib/data"), Ownership: resource.Ownership{Mode: 0o700}})
		f.step(name, resource.Sysctl{Key: "net.ipv4.ip_forward", Value: "1"})
		f.member(t, name, "x\n")
	}
	f.reconnect(t, fleet.Options{})
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), f.survey(t)); err != nil {
		t.Fatal(err)
	}
	// Simulate the data files that running services write.
	for _, h := range f.hosts {
		for _, path := range []string{"/disk/wal", "/var/lib/data/object"} {
			if err := os.WriteFile(h.path(path), []byte("data"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return f, before
}

// dismantle runs `kinstall reset` for the whole cluster.
func (f *testFleet) dismantle(t *testing.T) (*plan.Delta, error) {
	t.Helper()
	f.reconnect(t, fleet.Options{Standalone: true})
	p := plan.Dismantle(f.inventory, resource.Reset{})
	observed, err := f.Observe(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	delta := p.Diff(observed)
	if len(delta.Problems) > 0 || len(delta.Unreachable) > 0 {
		t.Fatalf("problems: %v, unreachable: %v", delta.Problems, delta.Unreachable)
	}
	_, err = f.executor().Apply(t.Context(), delta)
	return delta, err
}

// A reset restores every host. A second reset has nothing to do, and an apply installs the cluster
// again.
func TestResetCluster(t *testing.T) {
	f, before := customizedFleet(t)
	if _, err := f.dismantle(t); err != nil {
		t.Fatal(err)
	}
	for name, h := range f.hosts {
		if diff := cmp.Diff(before[name], h.contents(t)); diff != "" {
			t.Errorf("%s (-before +after):\n%s", name, diff)
		}
	}
	delta, err := f.dismantle(t)
	if err != nil || len(changes(delta)) > 0 {
		t.Errorf("once more: %v, %v", changes(delta), err)
	}
	f.reconnect(t, fleet.Options{})
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), f.survey(t)); err != nil {
		t.Fatalf("apply after a reset: %v", err)
	}
	if delta := f.survey(t); len(changes(delta)) > 0 {
		t.Errorf("apply after a reset leaves %v", changes(delta))
	}
}

// If a reset is killed at any point, the next reset completes it.
func TestResetKilled(t *testing.T) {
	f, before := customizedFleet(t)
	h := f.hosts["huashan"]
	for round := 1; ; round++ {
		points := &failpoints{on: h, at: 6 * round, fault: func(h *testHost) { h.faults.cutPower(h) }}
		h.faults = points
		_, err := f.dismantle(t)
		struck := points.count() >= points.at
		h.faults = nil
		if !struck {
			if err != nil {
				t.Fatal(err)
			}
			break
		}
	}
	if _, err := f.dismantle(t); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before["huashan"], h.contents(t)); diff != "" {
		t.Errorf("(-before +after):\n%s", diff)
	}
}

// A single host can be reset while it is still listed in the inventory. The control-plane node then
// deletes the reset host from its state file.
func TestResetHost(t *testing.T) {
	f, before := customizedFleet(t)
	block := f.inventory.Hosts[1]
	f.leave(t, "huashan")
	p := f.plan().Reset([]inventory.Host{block}, resource.Reset{})
	observed, err := f.Observe(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	delta := p.Diff(observed)
	delta.Problems = nil
	e := f.executor()
	e.checks = &fakeChecks{}
	if _, err := e.Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before["huashan"], f.hosts["huashan"].contents(t)); diff != "" {
		t.Errorf("(-before +after):\n%s", diff)
	}
	master := f.hosts["shaolin"]
	if master.stateFile(t).Resources["host:huashan"] != nil || master.read(t, master.path("/disk/wal")) != "data" {
		t.Error("the host is still remembered, or the other one has lost data")
	}
	f.reconnect(t, fleet.Options{})
	p = f.plan().Reset([]inventory.Host{block}, resource.Reset{})
	if observed, err = f.Observe(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if delta := p.Diff(observed); len(changes(delta)) > 0 {
		t.Errorf("once more: %v", changes(delta))
	}
}

// A reset restores the files that were saved before the first installation, so a later apply must
// never save kinstall's own files in their place. This holds even if the installation was killed
// before it wrote a state file, and the inventory then changed.
func TestOriginalsAreSavedOnce(t *testing.T) {
	f, before := customizedFleet(t)
	h := f.hosts["huashan"]
	if err := os.Remove(h.path(fact.StatePath)); err != nil {
		t.Fatal(err)
	}
	f.inventory.Hosts[1].Roles = nil
	f.steps = nil
	f.step("huashan", resource.File{Path: h.path("/etc/new/deep/er.conf"), Content: "another\n"})
	f.reconnect(t, fleet.Options{})
	f.mustApply(t, f.survey(t))
	if _, err := f.dismantle(t); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(before["huashan"], h.contents(t)); diff != "" {
		t.Errorf("(-before +after):\n%s", diff)
	}
}

// A reset also restores things other than files and directories, such as packages and units.
// kinstall saves and restores them with the host's own tools.
func TestOriginalsOfEachKind(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{Standalone: true}, "huashan")
	h := f.hosts["huashan"]
	h.program(t, "dpkg-query", `case $* in
*--*) shift 4; for name; do echo "installed $name"; done ;;
*) printf 'installed kmod\nconfig-files socat\n' ;;
esac`)
	h.program(t, "getent", `[ "$2" = root ] || grep -q "^useradd $2" "$HOST/calls"`)
	h.program(t, "systemctl", `case $* in
*ActiveState*'docker.service etcd.service') printf 'ActiveState=active\nUnitFileState=enabled\n\nActiveState=inactive\nUnitFileState=\n' ;;
*LoadState*) echo loaded ;;
*) echo "systemctl $*" >>"$HOST/calls" ;;
esac`)
	h.program(t, "hostname", `[ "$#" = 0 ] && echo before || echo "hostname $*" >>"$HOST/calls"`)
	h.program(t, "apt-get", `case $* in
"-s autoremove") printf 'Remv socat [1]\nRemv libwrap0:amd64 [1]\nRemv kmod [1]\n' ;;
*) echo "apt-get $*" >>"$HOST/calls" ;;
esac`)
	for _, program := range []string{"apt-mark", "userdel", "groupdel", "swapon"} {
		h.program(t, program, "echo \""+program+` $*" >>"$HOST/calls"`)
	}
	for _, program := range []string{"iptables-save", "ip6tables-save", "ip", "nft", "ipvsadm"} {
		h.program(t, program, "exit 1")
	}
	if err := os.WriteFile(h.path("/calls"), []byte("useradd etcd\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var things []fact.Original
	for _, thing := range []string{"package kmod", "package socat", "unit docker.service", "unit etcd.service", "user root", "user nobody-else", "group root", "hostname hostname", "link no-such-link"} {
		kind, name, _ := strings.Cut(thing, " ")
		things = append(things, fact.Original{Kind: fact.OriginalKind(kind), Name: name})
	}
	if _, err := f.Connect(t.Context(), "huashan"); err != nil {
		t.Fatal(err)
	}
	originals := reset.NewOriginals(&step.Session{Delta: &plan.Delta{}}, map[string][]fact.Original{"huashan": things})
	if err := originals.Save(t.Context(), f.Machines["huashan"]); err != nil {
		t.Fatal(err)
	}
	list := fact.ParseOriginals([]byte(h.read(t, h.path(fact.OriginalsPath))))
	var found []string
	for _, o := range list {
		if o.Kind != fact.OriginalParent {
			found = append(found, string(o.Kind)+" "+o.Name+": "+o.Value)
		}
	}
	if diff := cmp.Diff([]string{
		"package kmod: installed", "package socat: none", "unit docker.service: enabled active", "unit etcd.service: none",
		"user root: there", "user nobody-else: none", "group root: there", "hostname hostname: before", "link no-such-link: none",
	}, found); diff != "" {
		t.Fatalf("noted (-want +got):\n%s", diff)
	}

	list = append(list, fact.Original{Kind: fact.OriginalUser, Name: "etcd", Value: fact.OriginalAbsent})
	if err := f.Machines["huashan"].Script(t.Context(), "reset", reset.Script(list, packages.For(&fact.Host{OS: "debian"}).Uninstall())); err != nil {
		t.Fatal(err)
	}
	want := `useradd etcd
systemctl disable --now --quiet -- etcd.service
systemctl reset-failed -- etcd.service
apt-mark auto socat
apt-get -q -y -o DPkg::Lock::Timeout=300 purge socat libwrap0
hostname -- before
userdel -- etcd
systemctl daemon-reload
systemctl enable --quiet -- docker.service
systemctl start -- docker.service
`
	if diff := cmp.Diff(want, h.read(t, h.path("/calls"))); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
	if _, err := os.Stat(h.path("/var/lib/kinstall")); !os.IsNotExist(err) {
		t.Errorf("kinstall's own directory is still there: %v", err)
	}
}

// On a host with dnf, a reset removes the packages that kinstall installed and their dependencies.
// Packages that were installed before are kept.
func TestOriginalsOfRHEL(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{Standalone: true}, "huashan")
	h := f.hosts["huashan"]
	h.program(t, "dpkg-query", "exit 64")
	h.program(t, "rpm", `case $* in
-qa*) printf 'kmod\nbash\n' ;;
*) for name; do case $name in -* | %*) ;; gone) echo "package gone is not installed" ;; *) echo "$name" ;; esac; done ;;
esac`)
	h.program(t, "dnf", `case $* in
*--unneeded*) printf 'socat\nlibwrap\nkmod\n' ;;
*) echo "dnf $*" >>"$HOST/calls" ;;
esac`)
	h.program(t, "systemctl", "")
	for _, program := range []string{"iptables-save", "ip6tables-save", "ip", "nft", "ipvsadm"} {
		h.program(t, program, "exit 1")
	}
	if _, err := f.Connect(t.Context(), "huashan"); err != nil {
		t.Fatal(err)
	}
	delta := &plan.Delta{Observed: plan.Observed{Hosts: map[string]plan.Observation{}}}
	delta.Observed.Hosts["huashan"] = plan.Observation{Facts: fact.NewSet(fact.Host{OS: "rocky", OSVersion: "9.6", OSLike: []string{"rhel"}})}
	originals := reset.NewOriginals(&step.Session{Delta: delta}, map[string][]fact.Original{"huashan": {{Kind: fact.OriginalPackage, Name: "kmod"}, {Kind: fact.OriginalPackage, Name: "socat"}, {Kind: fact.OriginalPackage, Name: "gone"}}})
	if err := originals.Save(t.Context(), f.Machines["huashan"]); err != nil {
		t.Fatal(err)
	}
	list := fact.ParseOriginals([]byte(h.read(t, h.path(fact.OriginalsPath))))
	if err := f.Machines["huashan"].Script(t.Context(), "reset", reset.Script(list, packages.For(&fact.Host{OS: "rhel"}).Uninstall())); err != nil {
		t.Fatal(err)
	}
	want := "dnf -q -C mark remove socat\ndnf -q -y -C --setopt=clean_requirements_on_remove=False remove libwrap socat\n"
	if diff := cmp.Diff(want, h.read(t, h.path("/calls"))); diff != "" {
		t.Errorf("calls (-want +got):\n%s", diff)
	}
}
