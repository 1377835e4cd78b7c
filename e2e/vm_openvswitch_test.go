package e2e

import (
	"errors"
	"strings"
	"testing"
)

// TestVMOpenVSwitch tests Docker and Open vSwitch's kernel datapath on two virtual machines.
func TestVMOpenVSwitch(t *testing.T) {
	partOf(t, "vm")
	w := newMixedWorld(t, "e2e-vm-ovs", map[string]string{"taishan": "trixie-vm", "heng": "trixie-vm"}, "testdata/vm-openvswitch.hcl", operatorPart)
	s := &dockerStory{world: w, subnets: map[string]string{"taishan": "10.1.10.0/24", "heng": "10.1.0.0/24"}, tunnels: true, learning: vmWait}
	tell(t, []chapter{
		{"Docker is installed on the planned subnets", s.fromBare},
		{"containers reach each other through the kernel datapath", func(t *testing.T) {
			s.reach(t, true)
			got := w.ssh(t, "heng", "ovs-appctl dpctl/show; docker info --format '{{.CgroupDriver}} {{.CgroupVersion}}'; docker inspect --format '{{.AppArmorProfile}}' server")
			for _, want := range []string{"system@ovs-system", "vxlan_sys_4789", "systemd 2", "docker-default"} {
				if !strings.Contains(got, want) {
					t.Errorf("the datapath and Docker's settings lack %q:\n%s", want, got)
				}
			}
			w.unchanged(t)
		}},
		{"containers reach each other after a power cut", func(t *testing.T) {
			if err := errors.Join(w.lab.Stop(t.Context(), "taishan"), w.lab.Start(t.Context(), "taishan")); err != nil {
				t.Fatal(err)
			}
			w.ssh(t, "taishan", "docker start server")
			s.reach(t, false)
			w.unchanged(t)
		}},
	})
}
