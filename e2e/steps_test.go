package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/resource"
)

// TestSteps runs the examples of docs/guides/steps.md unchanged.
func TestSteps(t *testing.T) {
	partOf(t, "addons")
	w := newWorld(t, "e2e-steps", kubernetes("steps")...)
	step := func(name string) string { return w.example(t, "guides/steps.md", `step "`+name+`"`) }
	w.edit(t, routesBlock, routesBlock+w.example(t, "guides/steps.md", "load_balancer")+step("etcd-disk")+`
step "last" {
  roles     = ["worker"]
  after     = "dns"
  user      = "shop"
  directory = "/srv/shop"
  sysctls   = { "net.core.somaxconn" = 8191 }
  run       = "systemctl is-active kubelet >/srv/shop/seen"
  creates   = "/srv/shop/seen"
}
`)
	w.apply(t)
	t.Run("commands run before and after phases", func(t *testing.T) {
		w.unchanged(t)
		w.ssh(t, "emei", "test -d /srv/ssd/etcd/member/wal")
		if seen := w.ssh(t, "huashan", "cat /srv/shop/seen /proc/sys/net/core/somaxconn; stat -c %U:%G /srv/shop; rm /srv/shop/seen"); seen != "active\n8191\nshop:shop" {
			t.Errorf("%q", seen)
		}
		r := w.apply(t)
		if t.Log(r.stdout); fmt.Sprint(changed(r.stdout)) != "[huashan ~ command last]" || !strings.Contains(r.stdout, "systemctl is-active kubelet") {
			t.Error("the plan does not show the command, and that alone")
		}
	})
	t.Run("an exporter, and names for the network", func(t *testing.T) {
		w.put(t, "steps/exporter", []byte("ARGS=--web.listen-address=:9101\n"), 0o600)
		w.with(t, step("exporter")+step("names"), func() {
			w.answers(t, "http://10.89.0.12:9101/metrics", "node_load1 ")
			found := w.ssh(t, "huashan", "unshare --mount sh -c 'mount -t tmpfs none /etc && echo nameserver 10.89.0.10 >/etc/resolv.conf && getent ahostsv4 hengshan.lab.example'")
			if !strings.HasPrefix(found, "10.89.0.12 ") {
				t.Errorf("dnsmasq says %q", found)
			}
		})
	})
	t.Run("a registry ends an upload that began at the other", func(t *testing.T) {
		w.put(t, "steps/registry.yml", []byte("version: 0.1\nstorage: {filesystem: {rootdirectory: /var/lib/docker-registry}}\nhttp: {addr: \":5000\"}\n"), 0o600)
		w.with(t, step("registry"), func() {
			w.answers(t, "http://10.89.0.10:5000/v2/", "{}") // this is the load balancer's address
			begun, said := w.request(t, http.MethodPost, "http://10.89.0.11:5000/v2/app/blobs/uploads/", "")
			if begun.StatusCode != http.StatusAccepted {
				t.Fatalf("%s: %s", begun.Status, said)
			}
			// Simulate shared storage by copying the first registry's files to the second
			// registry's host.
			const storage = "/var/lib/docker-registry"
			packed := w.ssh(t, "huashan", "tar -cC "+storage+" . | base64 --wrap 0")
			w.ssh(t, "hengshan", fmt.Sprintf("echo %s | base64 --decode | tar -xC %s", packed, storage))
			const layer = "a layer"
			there := strings.Replace(begun.Header.Get("Location"), "10.89.0.11", "10.89.0.12", 1)
			if ended, said := w.request(t, http.MethodPut, there+"&digest=sha256:"+resource.SHA256([]byte(layer)), layer); ended.StatusCode != http.StatusCreated {
				t.Errorf("the other registry says %s: %s", ended.Status, said)
			}
		})
	})
	t.Run("a timer on two of three hosts leaves one that is drained", func(t *testing.T) {
		on := func(want string) {
			t.Helper()
			var hosts []string
			for _, host := range []string{"emei", "hengshan", "huashan"} {
				if w.ssh(t, host, "systemctl is-active cleanup.timer || true") == "active" {
					w.ssh(t, host, "systemctl start cleanup.service")
					hosts = append(hosts, host)
				}
			}
			if got := strings.Join(hosts, " "); got != want {
				t.Errorf("it is on %q, want %q", got, want)
			}
		}
		w.with(t, step("cleanup"), func() {
			on("emei hengshan")
			w.edit(t, `host "hengshan" {`, "host \"hengshan\" {\nstate = \"drained\"")
			w.apply(t)
			on("emei huashan")
			w.edit(t, `state = "drained"`, "")
			w.apply(t)
			on("emei huashan")
		})
		on("")
	})
	t.Run("the nodes of a queue join, also after a power cut", func(t *testing.T) {
		joined := func() { w.ssh(t, "huashan", "rabbitmqctl await_online_nodes 2 --timeout 50") }
		w.with(t, step("queue"), func() {
			joined()
			if err := errors.Join(w.lab.Stop(t.Context(), "hengshan"), w.lab.Start(t.Context(), "hengshan")); err != nil {
				t.Fatal(err)
			}
			w.settles(t, 5*time.Minute, "after a power cut")
			joined()
		})
	})
}
