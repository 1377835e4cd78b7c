package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
)

// selinux installs fake SELinux tools that log their arguments.
func (h *testHost) selinux(t *testing.T) {
	t.Helper()
	h.program(t, "selinuxenabled", "exit 0\n")
	h.program(t, "restorecon", `for path; do case $path in -*) ;; *) [ -e "$path" ] || exit 1 ;; esac; done
echo "restorecon $*" >>"$HOST/selinux"
`)
	h.program(t, "getsebool", `case $1 in haproxy_connect_any) echo "$1 --> on" ;; haproxy_*) echo "Error getting active value for $1" >&2; exit 255 ;; *) echo "$1 --> off" ;; esac
`)
	h.program(t, "setsebool", `echo "setsebool $*" >>"$HOST/selinux"`)
	h.program(t, "semanage", `case "$*" in
"port -l") echo "http_port_t                    tcp      80, 81, 443, 8443" ;;
"fcontext -l -C") ;;
*) echo "semanage $*" >>"$HOST/selinux" ;;
esac
`)
	h.program(t, "systemctl", "")
}

// Files get the SELinux context of their destination directory. kinstall also adds the SELinux
// rules that a custom data directory and a load balancer need. It skips booleans that are already
// on, or that the host's policy does not have.
func TestSELinuxStaysEnforcing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "emei")
	h := f.hosts["emei"]
	h.selinux(t)
	file, data := h.path("/etc/nginx/stream.d/kinstall.conf"), h.path("/data/etcd")
	own := byRoot(0o640)
	first := f.step("emei", resource.File{Path: file, Content: "stream", Ownership: own})
	second := f.step("emei", resource.Directory{Path: data, Ownership: own, Unit: "etcd.service", Like: "/var/lib/etcd"}, first)
	f.step("emei", resource.Unit{Name: "nginx.service", Allowed: resource.Allowed{
		Booleans: []string{"haproxy_connect_any", "haproxy_bind_all_tcp_ports", "httpd_can_network_connect", "keepalived_connect_any"}, Ports: []int{8443, 6443},
	}}, second)
	f.mustApply(t, f.everything(t))
	want := []string{
		"restorecon " + file,
		"semanage fcontext -a -e /var/lib/etcd " + data,
		"restorecon -R " + data,
		"setsebool -P httpd_can_network_connect=on keepalived_connect_any=on",
		"semanage port -a -t http_port_t -p tcp 6443",
	}
	got := strings.Split(strings.TrimSpace(h.read(t, h.path("/selinux"))), "\n")
	got = slices.DeleteFunc(got, func(line string) bool { return strings.HasSuffix(line, fact.StatePath) })
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("what SELinux is told (-want +got):\n%s", diff)
	}
}

// Installing the SELinux policy for containers also relabels the binaries that were installed
// before that policy.
func TestPolicyInstallationRelabelsBinaries(t *testing.T) {
	t.Parallel()
	f := newFleet(t, fleet.Options{}, "emei")
	f.step("emei", resource.Package{Name: "kmod"})
	delta := f.everything(t)
	f.rocky(t, delta, "emei", "9.6")
	h := f.hosts["emei"]
	h.selinux(t)
	h.program(t, "restorecon", `echo "restorecon $*" >>"$HOST/selinux"`)
	f.mustApply(t, delta)
	want := "restorecon -i -R /usr/local/bin "
	if got := h.read(t, h.path("/selinux")); !strings.HasPrefix(got, want) {
		t.Errorf("SELinux is told\n%s", got)
	}
}

// A failed start and a wait that times out both name the service's denial.
func TestDenialIsReported(t *testing.T) {
	t.Parallel()
	const want = "SELinux denied name_bind on port 8443 (http_port_t) for haproxy (haproxy_t)"
	f := newFleet(t, fleet.Options{}, "emei")
	h := f.hosts["emei"]
	h.program(t, "journalctl", "")
	h.program(t, "systemctl", `case "$*" in
show*ActiveState*) printf 'LoadState=loaded\nActiveState=failed\n' ;;
*restart*) exit 1 ;;
esac`)
	h.file(t, "/sys/fs/selinux/enforce", "1")
	h.file(t, "/var/log/audit/audit.log", fmt.Sprintf("type=AVC msg=audit(%d.000:1): avc:  denied  { name_bind } for  pid=7 comm=\"haproxy\" src=8443 "+
		"scontext=u:r:haproxy_t:s0 tcontext=u:r:http_port_t:s0 tclass=tcp_socket permissive=0\n", time.Now().Unix()))
	f.step("emei", resource.Unit{Name: "haproxy.service"})
	_, err := f.executor().Apply(t.Context(), f.everything(t))
	var denied *DeniedError
	if !errors.As(err, &denied) || denied.Denial != want || denied.Hint() == "" {
		t.Errorf("a failed start: %v", err)
	}

	expired, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	for unit, cause := range map[string]string{"haproxy.service": "on emei, " + want, "nginx.service": ""} {
		err := realChecks(f.executor()).Gate(expired, resource.Gate{Watches: []resource.Process{{Host: "emei", Unit: unit}}}, func(string) {})
		if timeout, got, _ := strings.Cut(err.Error(), "; "); !strings.HasPrefix(timeout, "timed out") || got != cause {
			t.Errorf("waiting for %s: %v", unit, err)
		}
	}
}
