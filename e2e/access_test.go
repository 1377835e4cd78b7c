package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/kinstall/kinstall/e2e/lab"
	"github.com/kinstall/kinstall/plan/inventory"
)

// grantAccess sets up the SSH access that an inventory describes. It copies the key and known_hosts
// to the configured paths, creates the login users, and boots a bastion if there is one.
func (w *world) grantAccess(t *testing.T, inv *inventory.Inventory) {
	t.Helper()
	login := map[string]string{}  // maps a machine name to its SSH user
	copies := map[string]string{} // maps each target path to the name of the lab's SSH file to copy there
	machines := w.machines(t)
	for i, host := range inv.Hosts {
		login[host.Name] = host.SSH.User
		copies[host.SSH.KnownHosts] = "known_hosts"
		for _, file := range host.SSH.KeyFiles {
			copies[file] = "id_ed25519"
		}
		bastion := host.SSH.Bastion
		if bastion == nil || login[bastion.Address] != "" {
			continue
		}
		login[bastion.Address] = bastion.User
		address := bastionAddress(machines[i].Address)
		machines = append(machines, lab.Machine{Name: bastion.Address, Address: address})
		// The lab has no DNS, so put the bastion's name in a hosts file.
		w.hosts = filepath.Join(w.dir, "hosts")
		if err := os.WriteFile(w.hosts, fmt.Appendf(nil, "127.0.0.1 localhost\n%s %s\n", address, bastion.Address), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.lab.Up(t.Context(), machines); err != nil {
		t.Fatal(err)
	}
	for target, source := range copies {
		content, err := os.ReadFile(filepath.Join(w.lab.OperatorDir(), source))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(target, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for machine, user := range login {
		if user != "root" {
			w.ssh(t, machine, fmt.Sprintf(`set -e
useradd --create-home --shell /bin/bash --password '*' %[1]s
echo '%[1]s ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/%[1]s
install -d -m 0700 -o %[1]s /home/%[1]s/.ssh
install -m 0600 -o %[1]s /root/.ssh/authorized_keys /home/%[1]s/.ssh/`, user))
		}
	}
}

// bastionAddress returns an address in the same subnet that no example uses.
func bastionAddress(address netip.Addr) netip.Addr {
	bytes := address.As4()
	bytes[3] = 250
	return netip.AddrFrom4(bytes)
}
