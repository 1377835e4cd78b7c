package provision

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// apt is a fake that logs the packages to install and fails for the package "gone".
const apt = `for name; do case $name in install) names= ;; *) names="${names-} $name" ;; esac; done
case "$*" in *" install "*) echo "$names" >>"$HOST/apt" ;; esac
case " $names " in *" gone "*) echo "E: Unable to locate package gone" >&2; exit 100 ;; esac
`

// One call installs all packages, even if their number exceeds the host's limit of concurrent
// steps.
func TestPackagesAreInstalledTogether(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "apt-get", apt)
	names := []string{"conntrack", "ethtool", "iproute2", "iptables", "kmod", "nginx", "procps", "socat"}
	for _, name := range names {
		f.step("shaolin", resource.Package{Name: name})
	}
	report := f.mustApply(t, f.everything(t))
	if n := report.Count(Finished); n != len(names) {
		t.Errorf("%d steps finished, not %d", n, len(names))
	}
	calls := strings.Split(strings.TrimSpace(h.read(t, h.path("/apt"))), "\n")
	installed := strings.Fields(calls[0])
	if slices.Sort(installed); len(calls) != 1 || !slices.Equal(installed, names) {
		t.Errorf("calls of apt-get: %q", calls)
	}
}

// Installing a package must not trigger Ubuntu's needrestart, which would restart every service
// that uses an updated library, on all hosts at once.
func TestPackagesRestartNoOtherServices(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	h := f.hosts["shaolin"]
	h.program(t, "apt-get", `if [ -z "${NEEDRESTART_SUSPEND-}" ]; then echo "nginx.service" >>"$HOST/restarted"; fi`)
	f.step("shaolin", resource.Package{Name: "conntrack"})
	f.mustApply(t, f.everything(t))
	if _, err := os.Stat(h.path("/restarted")); err == nil {
		t.Errorf("needrestart is not told to wait, and restarts %s", h.read(t, h.path("/restarted")))
	}
}

// An unavailable package fails its own step and does not block other packages.
func TestPackageThatIsMissing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "shaolin")
	f.hosts["shaolin"].program(t, "apt-get", apt)
	f.step("shaolin", resource.Package{Name: "conntrack"})
	gone := f.step("shaolin", resource.Package{Name: "gone"})
	f.step("shaolin", resource.Package{Name: "socat"})
	report, err := f.executor().Apply(t.Context(), f.everything(t))
	if !errors.As(err, new(*FailedError)) {
		t.Fatalf("Apply: %v", err)
	}
	for _, result := range report.Results {
		switch failed := result.Kind == Failed; {
		case failed != (result.Item.Step.ID() == gone):
			t.Errorf("%s: %v", result.Item.Step.ID(), result.Err)
		case failed && !strings.Contains(result.Err.Error(), "package:gone: no package source has gone"):
			t.Errorf("the error is %v", result.Err)
		}
	}
}

// If another program holds apt's lock, the step waits and reports which program holds the lock.
func TestPackageManagerIsBusy(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "huashan")
	h := f.hosts["huashan"]
	h.program(t, "apt-get", `if mkdir "$HOST/seen"; then echo "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 812 (apt-get)" >&2; exit 100; fi
`+apt)
	f.step("huashan", resource.Package{Name: "conntrack"})
	e, said := f.executor(), []string(nil)
	e.Notify = func(event Event) { said = append(said, event.Text) }
	if _, err := e.Apply(t.Context(), f.everything(t)); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.Join(said, "\n"), "waiting for ") {
		t.Errorf("nobody is told of it: %q", said)
	}
}

// Installing a package must not start a service that kinstall configures later; other services may
// start. kinstall prevents the start with a temporary policy-rc.d file and removes that file
// afterwards. A user's own policy-rc.d is kept.
func TestPackagesDoNotStartServices(t *testing.T) {
	t.Parallel()
	for _, own := range []bool{false, true} {
		t.Run(fmt.Sprintf("own policy %v", own), func(t *testing.T) {
			f := newFleet(t, fleet.Options{}, "emei")
			h := f.hosts["emei"]
			policy := h.path("/bin/policy-rc.d")
			if own {
				h.program(t, "policy-rc.d", "exit 104\n")
			}
			h.program(t, "apt-get", `for unit in "nginx start 5" nginx.service cron.service; do
	"$HOST/bin/policy-rc.d" $unit start; echo "$unit: $?" >>"$HOST/asked"
done
`)
			h.program(t, "systemctl", "")
			p := resource.Package{Name: "nginx"}
			f.step("emei", p)
			f.step("emei", resource.Unit{Name: "nginx.service", Inputs: []resource.Input{p}})
			f.mustApply(t, f.everything(t))
			want := "nginx start 5: 101\nnginx.service: 101\ncron.service: 0\n"
			if own {
				want = "nginx start 5: 104\nnginx.service: 104\ncron.service: 104\n"
			}
			if got := h.read(t, h.path("/asked")); got != want {
				t.Errorf("the policy says\n%s, not\n%s", got, want)
			}
			if _, err := os.Stat(policy); (err == nil) != own {
				t.Errorf("the policy afterwards: %v", err)
			}
		})
	}
}

// The next apply takes the service of an installed package for the user's, so an apply that ends
// before it starts its own unit must have disabled that service already.
func TestPackageDisablesItsIdleService(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "emei")
	h := f.hosts["emei"]
	h.program(t, "apt-get", apt)
	h.program(t, "systemctl", `echo "$*" >>"$HOST/calls"`)
	p := resource.Package{Name: "haproxy"}
	f.step("emei", p)
	gone := f.step("emei", resource.Package{Name: "gone"})
	f.step("emei", resource.Unit{Name: "proxy.service", Inputs: []resource.Input{p}, Idle: []string{"haproxy.service"}}, gone)
	if _, err := f.executor().Apply(t.Context(), f.everything(t)); err == nil || !strings.Contains(err.Error(), "no package source has gone") {
		t.Fatalf("Apply: %v", err)
	}
	if calls, _ := os.ReadFile(h.path("/calls")); !strings.Contains(string(calls), "disable --now --quiet -- haproxy.service") {
		t.Errorf("calls of systemctl:\n%s", calls)
	}
}

// If one package name maps to several packages on a distribution, all of them are installed. The
// step fails if any of them fails.
func TestPackagesHaveOtherNames(t *testing.T) {
	t.Parallel()
	for _, missing := range []bool{false, true} {
		f := newFleet(t, fleet.Options{}, "emei")
		h := f.hosts["emei"]
		script := apt
		if missing {
			script = strings.ReplaceAll(apt, "gone", "docker-cli")
		}
		h.program(t, "apt-get", script)
		f.step("emei", resource.Package{Name: "docker.io"})
		delta := f.everything(t)
		delta.Observed.Hosts["emei"] = plan.Observation{Facts: fact.NewSet(fact.Host{OS: "debian", OSVersion: "13"})}
		_, err := f.executor().Apply(t.Context(), delta)
		if missing != (err != nil) || err != nil && !strings.Contains(err.Error(), "no package source has docker-cli") {
			t.Errorf("docker-cli missing: %v: %v", missing, err)
		}
		if calls := h.read(t, h.path("/apt")); !strings.HasPrefix(calls, " docker.io docker-cli\n") {
			t.Errorf("apt-get installed %q", calls)
		}
	}
}
