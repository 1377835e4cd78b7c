package provision

import (
	"errors"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/ssh"
)

// The method rocky makes a host look like Rocky Linux. Its fake dnf logs the packages to install,
// and fails for the package "gone".
func (f *testFleet) rocky(t *testing.T, delta *plan.Delta, name, version string) {
	t.Helper()
	f.hosts[name].program(t, "dnf", `names=$*
echo "${names#*install }" >>"$HOST/dnf"
case "$*" in *install_weak_deps=False*) ;; *) exit 64 ;; esac
case " $* " in *" gone "*)
	echo "Errors during downloading metadata for repository 'extras':
  - Curl error (6): Couldn't resolve host name for https://mirror.example/repodata/repomd.xml
Ignoring repositories: extras
No match for argument: gone
Error: Unable to find a match: gone"
	exit 1 ;;
esac
`)
	f.hosts[name].program(t, "rpm", "case $1 in -qa) echo bash ;; *) exit 1 ;; esac\n")
	f.hosts[name].program(t, "apt-get", "exit 64\n")
	f.hosts[name].program(t, "uname", "echo 6.12.0-55.el10.x86_64\n")
	delta.Observed.Hosts[name] = plan.Observation{Facts: fact.NewSet(fact.Host{OS: "rocky", OSVersion: version, OSLike: []string{"rhel", "centos", "fedora"}})}
}

// dnf installs packages under their RHEL names, and kernel packages for the running kernel.
func TestPackagesOfRHEL(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	for _, name := range []string{"conntrack", "kmod", "nginx"} {
		f.step("shaolin", resource.Package{Name: name, Disables: "/etc/nginx/sites-enabled/default"})
	}
	delta := f.everything(t)
	f.rocky(t, delta, "shaolin", "10.1")
	f.mustApply(t, delta)
	got := f.hosts["shaolin"].read(t, f.hosts["shaolin"].path("/dnf"))
	if lines := strings.Split(strings.TrimSpace(got), "\n"); len(lines) != 1 {
		t.Errorf("dnf was called more than once: %q", lines)
	}
	for _, name := range []string{"conntrack-tools", "kmod", "container-selinux", "kernel-modules-extra-6.12.0-55.el10.x86_64", "nginx"} {
		if !strings.Contains(" "+strings.TrimSpace(got)+" ", " "+name+" ") {
			t.Errorf("%s is not installed: %q", name, got)
		}
	}
}

// A package may create a file that kinstall also manages: on RHEL, the keepalived package installs
// a default configuration file. The plan did not see that file, but apply must overwrite it and not
// fail as stale. The same applies to a secret that a package generates.
func TestPackageInstallsAManagedFile(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	keepalived := f.step("shaolin", resource.Package{Name: "keepalived"})
	file := h.path("/etc/keepalived/keepalived.conf")
	f.step("shaolin", resource.File{Path: file, Content: "ours\n", Ownership: byRoot(0o644), Packages: []string{"keepalived"}}, keepalived)
	shared := resource.Authority{Name: "step-queue", Shared: true}
	secret := h.path("/etc/keepalived/secret")
	f.step("shaolin", resource.AuthorityFile{Authority: shared.Name, Part: resource.PartShared, Path: secret, Ownership: byRoot(0o600), Packages: []string{"keepalived"}}, keepalived, f.step(plan.Operator, shared))
	delta := f.everything(t)
	f.rocky(t, delta, "shaolin", "9.6")
	delta.Observed.Hosts["shaolin"].Facts.Put(fact.Key{Kind: fact.KindPackage, Name: "keepalived"}, fact.Package{})
	h.program(t, "dnf", `mkdir -p "$HOST/etc/keepalived" && echo sample >"$HOST/etc/keepalived/keepalived.conf" && echo theirs >"$HOST/etc/keepalived/secret"`)
	f.mustApply(t, delta)
	if got := h.read(t, file); got != "ours\n" {
		t.Errorf("the file is %q", got)
	}
	if want, err := f.authorities.Bytes(shared.Name, resource.PartShared); err != nil || h.read(t, secret) != string(want) {
		t.Errorf("the secret is %q, want %q, %v", h.read(t, secret), want, err)
	}
}

// An unavailable package fails only its own step, and the error names the unreachable repository.
func TestPackageThatNoRepositoryHas(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	f.step("shaolin", resource.Package{Name: "socat"})
	gone := f.step("shaolin", resource.Package{Name: "gone"})
	delta := f.everything(t)
	f.rocky(t, delta, "shaolin", "9.6")
	report, err := f.executor().Apply(t.Context(), delta)
	if !errors.As(err, new(*FailedError)) {
		t.Fatalf("Apply: %v", err)
	}
	for _, result := range report.Results {
		switch failed := result.Kind == Failed; {
		case failed != (result.Item.Step.ID() == gone):
			t.Errorf("%s: %v", result.Item.Step.ID(), result.Err)
		case failed && (!strings.Contains(result.Err.Error(), "no repository has gone") || !strings.Contains(ssh.Hint(result.Err), "extras in ")):
			t.Errorf("the error is %v, the hint %q", result.Err, ssh.Hint(result.Err))
		}
	}
}

// The step waits while another process holds dnf's lock.
func TestDNFIsBusy(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "huashan")
	f.step("huashan", resource.Package{Name: "socat"})
	delta := f.everything(t)
	f.rocky(t, delta, "huashan", "9.6")
	f.hosts["huashan"].program(t, "dnf", `if mkdir "$HOST/seen" 2>/dev/null; then echo "metadata already locked by 812"; exit 200; fi
echo done >>"$HOST/dnf"
`)
	e, said := f.executor(), []string(nil)
	e.Notify = func(event Event) { said = append(said, event.Text) }
	if _, err := e.Apply(t.Context(), delta); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.Join(said, "\n"), "waiting for ") {
		t.Errorf("nobody is told of it: %q", said)
	}
}

// If a file has a different path on a distribution family, it is written and recorded under that
// path.
func TestFileWithADistributionSpecificPath(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "emei")
	h := f.hosts["emei"]
	there := resource.File{Path: h.path("/usr/share/nginx/modules/zz.conf"), Content: "rhel", Ownership: byRoot(0o644)}
	f.step("emei", resource.File{Path: h.path("/etc/nginx/modules-enabled/99.conf"), Content: "debian", Ownership: byRoot(0o644),
		Elsewhere: map[string]resource.File{"RHEL": there}})
	delta := f.everything(t)
	delta.Observed.Hosts["emei"] = plan.Observation{Facts: fact.NewSet(fact.Host{OS: "ol", OSVersion: "9.4"})}
	f.mustApply(t, delta)
	if got := h.read(t, there.Path); got != "rhel" {
		t.Errorf("%s has %q", there.Path, got)
	}
}
