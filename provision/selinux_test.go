package provision

import (
	"slices"
	"strings"
	"testing"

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
	f := newFleet(t, fleet.Options{}, "emei")
	h := f.hosts["emei"]
	h.selinux(t)
	file, data := h.path("/etc/nginx/stream.d/kinstall.conf"), h.path("/data/etcd")
	own := self(t, 0o640)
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
