package main

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
)

// TestRecipeTerraform runs the recipe of docs/guides/hosts.md. A local value stands in for the
// provider's servers.
func TestRecipeTerraform(t *testing.T) {
	needsProgram(t, "tofu")
	page, err := os.ReadFile("../../docs/guides/hosts.md")
	if err != nil {
		t.Fatal(err)
	}
	recipe := regexp.MustCompile("(?s)```terraform\n(.*?)```.*?```hcl\n(.*?)```").FindStringSubmatch(string(page))
	th := newTestHarness(t)
	write(t, "main.tf", strings.Replace(recipe[1], "hcloud_server.node", "local.node", 1)+`
locals {
  node = {
    tai = { ipv4_address = "192.0.2.1", labels = { role = "control-plane" } }
    hua = { ipv4_address = "192.0.2.2", labels = { role = "worker" } }
  }
}`)
	if said, err := exec.Command("sh", "-c", "tofu apply -auto-approve && tofu output -json >machines.json").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	write(t, "lab.hcl", "cluster \"wuxia\" {\n  version = \"1.37.3\"\n}\n"+recipe[2])
	if code := th.run("plan", "lab.hcl"); code != exit.OK {
		t.Fatal(th.err.String())
	}
	if host, _ := th.inv.Host("hua"); len(th.inv.Hosts) != 2 || host.Address.String() != "192.0.2.2" || !host.Has("worker") {
		t.Errorf("hosts: %+v", th.inv.Hosts)
	}
}
