package e2e

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// twoReplicas is a Service with two replicas and no PodDisruptionBudget. As PID 1, httpd ignores
// SIGTERM, so it keeps serving during its grace period.
const twoReplicas = `
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 4
      containers:
      - name: web
        image: kinstall.example/toolbox:1
        imagePullPolicy: IfNotPresent
        command: [sh, -c, "mkdir -p /www && hostname > /www/index.html && exec httpd -f -p 8080 -h /www"]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
`

// offerUpdates installs version 1 of two packages, and holds one of them. It then adds a package
// source with newer versions of both, and of iptables, which kinstall manages. The new version of
// "patched" runs the command in $AFTER.
const offerUpdates = `set -e
mkdir -p /srv/updates && cd /srv/updates
build() {
	mkdir -p "/tmp/$1/DEBIAN"
	printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: test\nDescription: test\n' "$1" "$2" >"/tmp/$1/DEBIAN/control"
	printf '#!/bin/sh\n%s\n' "${3-}" >"/tmp/$1/DEBIAN/postinst"
	chmod 755 "/tmp/$1/DEBIAN" "/tmp/$1/DEBIAN/postinst"
	dpkg-deb --build -Znone "/tmp/$1" "$1.deb"
}
build patched 1; build kept 1
dpkg -i patched.deb kept.deb
apt-mark hold kept
build patched 2 "$AFTER"; build kept 2; build socat 99
for deb in *.deb; do
	dpkg-deb --field "$deb"
	printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$deb" "$(stat -c %s "$deb")" "$(sha256sum "$deb" | cut -d' ' -f1)"
done >Packages
echo 'deb [trusted=yes] file:/srv/updates ./' >/etc/apt/sources.list.d/updates.list`

// rebootEvent is a line of `kinstall reboot -json`.
type rebootEvent struct{ Type, Event, Host, Text, Error string }

// rebootWatching runs `kinstall reboot`, and passes each event to the function. It returns the
// error of the process.
func (w *world) rebootWatching(t *testing.T, see func(*exec.Cmd, rebootEvent), flags ...string) error {
	t.Helper()
	command := w.lab.Exec(t.Context(), append([]string{w.kinstall, "reboot", w.inventory, "-yes", "-json"}, flags...)...)
	var stderr bytes.Buffer
	command.Stderr = &stderr
	stdout, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(stdout)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var e rebootEvent
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			t.Errorf("%v: %s", err, lines.Text())
		}
		t.Log(time.Now().Format("15:04:05.000"), e.Type, e.Host, e.Event, e.Text, e.Error)
		see(command, e)
	}
	err = command.Wait()
	t.Log(stderr.String())
	return err
}

// TestAvailabilityReboot tests rolling reboots of three control-plane nodes with a VIP, and two workers.
func TestAvailabilityReboot(t *testing.T) {
	partOf(t, "availability")
	w := newWorld(t, "e2e-reboot", kubernetes("reboot")...)
	workers := []string{"huashan", "hengshan"}
	all := slices.Concat(workers, masters)
	bootIDs := map[string]string{}
	// expectRebooted checks which hosts have a new boot ID since its last call.
	expectRebooted := func(t *testing.T, want ...string) {
		t.Helper()
		var got []string
		for _, host := range all {
			if id := w.ssh(t, host, "cat /proc/sys/kernel/random/boot_id"); id != bootIDs[host] {
				got, bootIDs[host] = append(got, host), id
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("rebooted: %v, want %v", got, want)
		}
	}
	expectCordoned := func(t *testing.T, want string) {
		t.Helper()
		if got := w.mustKubectl(t, "get", "nodes", "-o", "jsonpath={.items[?(@.spec.unschedulable)].metadata.name}"); got != want {
			t.Errorf("cordoned: %q, want %q", got, want)
		}
	}
	tell(t, []chapter{
		{"installed", func(t *testing.T) {
			w.apply(t)
			w.create(t, twoReplicas)
			expectRebooted(t, all...)
			eventually(t, time.Minute, "two replicas are ready", func() string {
				if r := w.kubectl(t, "get", "deployment", "web", "-o", "jsonpath={.status.readyReplicas}"); r.stdout != "2" {
					return r.String()
				}
				return ""
			})
		}},
		{"no request is lost", func(t *testing.T) {
			w.mustKubectl(t, "cordon", "emei")
			p, web := newAsker(t, w), "http://"+w.mustKubectl(t, "get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")+"/"
			p.place(t, "shaolin")
			api := p.from(t, "the API", "", "kubernetes.default.svc", sharedAddress+":8443")
			// The Service's client moves from a control-plane node to a worker, so that its own host
			// never reboots. The two clients overlap.
			first := p.from(t, "the Service while workers reboot", "shaolin", "-", web)
			var second func() asked
			err := w.rebootWatching(t, func(_ *exec.Cmd, e rebootEvent) {
				switch {
				case e.Host == "huashan" && e.Event == "finished":
					p.place(t, "huashan")
					second = p.from(t, "the Service while control-plane nodes reboot", "huashan", "-", web)
				case slices.Contains(masters, e.Host) && e.Event == "started" && first != nil:
					first().lossless(t)
					first = nil
				}
			})
			api().lossless(t)
			if err != nil {
				t.Fatal(err)
			}
			second().lossless(t)
			expectRebooted(t, all...)
			expectCordoned(t, "emei")
			w.mustKubectl(t, "uncordon", "emei")
			w.unchanged(t)
		}},
		{"a killed upgrade resumes on another workstation", func(t *testing.T) {
			w.ssh(t, "huashan", "AFTER=true\n"+offerUpdates)
			w.ssh(t, "hengshan", "AFTER='touch /run/reboot-required'\n"+offerUpdates)
			flags := []string{"-upgrade-packages", "-if-required", "-limit", "huashan,hengshan"}
			explained := false
			if err := w.rebootWatching(t, func(kinstall *exec.Cmd, e rebootEvent) {
				explained = explained || e.Text == "hengshan reboots after the upgrade: /run/reboot-required exists"
				if e.Text == "waiting for the host to come back" {
					_ = kinstall.Process.Kill()
				}
			}, flags...); err == nil {
				t.Fatal("the run was not killed")
			}
			if !explained {
				t.Error("the run did not say why hengshan reboots")
			}
			eventually(t, 2*time.Minute, "hengshan is back", func() string {
				if id, err := w.lab.SSH(t.Context(), "hengshan", "cat /proc/sys/kernel/random/boot_id").Output(); err != nil || strings.TrimSpace(string(id)) == bootIDs["hengshan"] {
					return "it has no new boot ID"
				}
				return ""
			})
			expectRebooted(t, "hengshan")
			expectCordoned(t, "hengshan")
			other := *w
			other.dir = t.TempDir()
			other.inventory = other.dir + "/inventory.hcl"
			if err := os.CopyFS(other.dir, os.DirFS(w.dir)); err != nil {
				t.Fatal(err)
			}
			w.exec(t, "chmod", "-R", "go=", other.dir)
			r := other.mustRun(t, append([]string{"reboot", other.inventory, "-yes"}, flags...)...)
			if t.Log(r); !strings.Contains(r.stdout, "skips the hosts that it finished: huashan") {
				t.Error("huashan was not skipped")
			}
			expectRebooted(t)
			expectCordoned(t, "")
			for _, host := range workers {
				if got := w.ssh(t, host, `dpkg-query -W -f '${Package} ${Version}, ' patched kept; dpkg-query -W socat | grep -c '	99$'; apt-mark showhold`); got != "kept 1, patched 2, 1\nkept" {
					t.Errorf("%s has %q", host, got)
				}
			}
		}},
		{"a host that does not come back stops the run", func(t *testing.T) {
			w.ssh(t, "huashan", `mkdir -p /boot /etc/systemd/system/ssh.service.d && touch /boot/vmlinuz-99.0 /var/late
printf '[Service]\nExecStartPre=/bin/sh -c "if rm /var/late; then sleep 25; fi"\n' >/etc/systemd/system/ssh.service.d/late.conf`)
			w.ssh(t, "hengshan", "touch /run/reboot-required")
			if r := w.run(t, "status", w.inventory, "-json"); strings.Count(r.stdout, `"reboot_required"`) != 2 || !strings.Contains(r.stdout, "a reboot is required on huashan, hengshan") {
				t.Errorf("status: %s", r)
			}
			r := w.run(t, "reboot", w.inventory, "-yes", "-if-required", "-reboot-timeout", "15s")
			if t.Log(r); r.code != 1 || !strings.Contains(r.stderr, "huashan did not come back within 15s") {
				t.Fatal("the run did not stop")
			}
			expectCordoned(t, "huashan")
			eventually(t, 2*time.Minute, "huashan is back", func() string {
				if err := w.lab.SSH(t.Context(), "huashan", "test ! -e /var/late && test ! -e /run/nologin").Run(); err != nil {
					return err.Error()
				}
				return ""
			})
			expectRebooted(t, "huashan")
			t.Log(w.mustRun(t, "reboot", w.inventory, "-yes", "-if-required"))
			expectRebooted(t, "hengshan")
			expectCordoned(t, "")
			if r := w.mustRun(t, "reboot", w.inventory, "-yes", "-if-required"); !strings.Contains(r.stdout, "No host needs a reboot") {
				t.Errorf("a host still needs a reboot: %s", r)
			}
		}},
	})
}
