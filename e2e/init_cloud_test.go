package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// seedCloudInit makes cloud-init set up a machine at its next boot. The seed has only what a cloud
// provides by itself: an ID, a hostname and the SSH key. With NoCloud as its only source, cloud-init
// contacts no metadata service. The lab configures the network.
const seedCloudInit = `set -e
DEBIAN_FRONTEND=noninteractive apt-get -q -y install cloud-init
printf 'datasource_list: [NoCloud]\nnetwork: {config: disabled}\n' >/etc/cloud/cloud.cfg.d/90-lab.cfg
mkdir -p /var/lib/cloud/seed/nocloud
cd /var/lib/cloud/seed/nocloud
printf 'instance-id: %[1]s\nlocal-hostname: %[1]s\npublic-keys: ["%%s"]\n' "$(cat /root/.ssh/authorized_keys)" >meta-data
: >user-data
rm -r /root/.ssh /home/operator/.ssh
`

// cloudWorld returns machines that cloud-init has set up, and their hostnames.
func cloudWorld(t *testing.T, count int) (*world, []string) {
	t.Helper()
	t.Setenv("KINSTALL_LAB_RELEASE", "trixie")
	hosts := filepath.Join(t.TempDir(), "hosts.hcl")
	text := fmt.Sprintf(`cluster "cloud" { version = %q }
host "vm" {
  count   = %d
  address = cidrhost("10.88.0.0/24", 11 + count.index)
  roles   = ["etcd", "control-plane"]
}`, components.Default().Kubernetes, count)
	if err := os.WriteFile(hosts, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	w := newWorld(t, "e2e-cloud", hosts, operatorPart, containersPart, nodesPart)
	machines := w.machines(t)
	var names []string
	for _, m := range machines {
		names = append(names, "ip-"+strings.ReplaceAll(m.Address.String(), ".", "-"))
		w.ssh(t, m.Name, fmt.Sprintf(seedCloudInit, names[len(names)-1]))
		if err := w.lab.Reboot(t.Context(), m.Name); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.lab.Up(t.Context(), machines); err != nil { // reads the host keys that cloud-init generated
		t.Fatal(err)
	}
	for _, m := range machines {
		w.ssh(t, "debian@"+m.Name, "sudo cloud-init status --wait --long; test $? != 1") // 2 is for warnings
	}
	return w, names
}

// TestExamplesCloudInit runs the README's two commands on machines that cloud-init has set up with
// Debian's defaults.
func TestExamplesCloudInit(t *testing.T) {
	partOf(t, "examples")
	inMirror(t, (*components.Builder).BuildKubeRouter)
	for _, c := range []struct {
		machines, controlPlane int
		network                string
	}{{1, 1, "routes"}, {3, 3, "routes"}, {5, 3, "flannel"}} {
		t.Run(fmt.Sprint(c.machines), func(t *testing.T) {
			w, names := cloudWorld(t, c.machines)
			var logins []string
			for _, m := range w.machines(t) {
				logins = append(logins, "debian@"+m.Address.String())
			}
			if r := w.run(t, "plan", w.inventory); r.code == 0 || !strings.Contains(r.stdout+r.stderr, `user = "debian"`) {
				t.Errorf("a login as root: %s", r)
			}
			if c.network == "flannel" {
				withFlannel(t)
				w.dropForeignSources(t)
			}
			w.installProposal(t, c.network, logins)
			if nodes := strings.Fields(w.mustKubectl(t, "get", "nodes", "-o", "jsonpath={.items[*].metadata.name}")); !slices.Equal(nodes, names) {
				t.Errorf("nodes: %q, want %q", nodes, names)
			}
			if found := w.mustKubectl(t, "get", "nodes", "-o", "name", "-l", "node-role.kubernetes.io/control-plane"); len(strings.Fields(found)) != c.controlPlane {
				t.Errorf("control-plane nodes: %s", found)
			}
			// cloud-init runs again at each boot.
			w.mustRun(t, "reboot", "-yes", "-limit", names[len(names)-1], w.inventory)
			w.settles(t, time.Minute, "after a reboot")
		})
	}
}
