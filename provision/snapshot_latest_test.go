package provision

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/sshtest"
)

func TestSnapshotOfTheLatestMember(t *testing.T) {
	t.Parallel()
	revisions := map[string]int{"shaolin": 70, "wudang": 71, "emei": 0} // etcd revision in each host's database; 0 means that the database can't be read
	f := newUnlockedFleet(t, fleet.Options{}, "shaolin", "wudang", "emei")
	f.inventory.Etcd.DataDir = "/etc/kubernetes/etcd" // each test host maps this path to its own directory; see testHost.serve
	for i := range f.inventory.Hosts {
		host := &f.inventory.Hosts[i]
		h := f.hosts[host.Name]
		h.Server = sshtest.New(t, sshtest.Options{Handler: h.serve, NoForwarding: true}) // etcd does not answer
		host.Roles = []string{inventory.RoleEtcd}
		host.SSH.Port, host.SSH.KeyFiles, host.SSH.KnownHosts = h.Port, []string{h.ClientKey}, h.KnownHosts
		h.program(t, "etcdutl", `if [ "$1" = version ]; then echo "etcdutl version: 3.6.16"; else echo "\"Revision\" : $(cut -d" " -f1 "$3")"; fi`+"\n")
		etcdData(t, h.path(f.inventory.Etcd.DataDir)+"/member", 1, revisions[host.Name], host.Name)
	}
	f.Fleet = fleet.New(f.inventory, f.authorities, fleet.Options{})
	if err := f.authorities.Create(resource.Authority{Name: plan.AuthorityEtcd, CommonName: "etcd", Validity: 24 * time.Hour}); err != nil {
		t.Fatal(err)
	}
	for _, from := range []string{"shaolin,wudang", "wudang,shaolin"} {
		s, err := f.Snapshot(t.Context(), from)
		if err != nil {
			t.Fatal(err)
		}
		if content, err := io.ReadAll(s); err != nil || !strings.HasPrefix(string(content), "71 wudang") {
			t.Errorf("-from %s: %q, %v", from, content, err)
		}
	}
	if _, err := f.Snapshot(t.Context(), "wudang,emei"); err == nil || !strings.Contains(err.Error(), "emei: the revision") {
		t.Errorf("a member that may have later data is ignored: %v", err)
	}
}
