package e2e

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestStatus causes a series of faults in a running cluster. `kinstall status` must report each
// fault at the top of its output, and must report a healthy cluster after the fix.
func TestStatus(t *testing.T) {
	partOf(t, "operations")
	w := newWorld(t, "e2e-status", kubernetes("vip")...)
	// Add two etcd members, so that etcd has three and tolerates one failure.
	for _, host := range []string{"wudang", "emei"} {
		w.edit(t, `host "`+host+`" {`, `host "`+host+`" {`+"\n  roles = [\"etcd\"]")
	}
	const renewed = `cert_renew_before = "1h"`
	w.edit(t, `cluster "solo" {`, `cluster "solo" {`+"\n  cert_validity = \"30h\"\n  "+renewed)
	w.edit(t, routesBlock, "etcd {\n  args = { \"quota-backend-bytes\" = \"16777216\" }\n}\n\n"+routesBlock)
	w.apply(t)

	// The function `says` waits until the findings at the top of the `kinstall status` output
	// contain the given text. If the text is "", it waits until the cluster is reported as healthy.
	says := func(t *testing.T, text string) {
		t.Helper()
		code := 1
		if text == "" {
			text, code = "healthy: ", 0
		}
		took := eventually(t, 2*time.Minute, "status says "+text, func() string {
			r := w.run(t, "status", w.inventory)
			if top, _, _ := strings.Cut(r.stdout, "\n\n"); r.code != code || !strings.Contains(top, text) {
				return r.String()
			}
			return ""
		})
		t.Logf("%q after %s", text, took.Round(100*time.Millisecond))
	}
	says(t, "")
	for _, trouble := range []struct{ name, host, begin, end, says string }{
		{"an etcd member is down", "emei", "systemctl stop etcd", "systemctl start etcd", "its etcd member is down"},
		{
			"a disk is nearly full", "shaolin", "mount -t tmpfs -o size=20m tmpfs /var/tmp && head -c 19M /dev/zero >/var/tmp/ballast", "umount /var/tmp",
			"/var/tmp is 95 % full",
		},
		{
			"a clock is off", "wudang", `printf '#!/bin/sh\nexec /bin/date -d "1 minute" "$@"\n' >/usr/local/sbin/date && chmod +x /usr/local/sbin/date`,
			"rm /usr/local/sbin/date", "clock is",
		},
		{"a node is not ready", "shaolin", "systemctl stop kubelet", "systemctl start kubelet", "NotReady"},
		{
			"an old backup is the newest", "",
			`systemctl start kinstall-backup && systemctl stop kinstall-backup.timer && cd /var/lib/etcd-backups && for old in etcd-*; do [ ! -e "$old" ] || mv "$old" "etcd-20260102T030405Z-r${old##*-r}"; done`,
			"systemctl start kinstall-backup.timer kinstall-backup", "the newest backup of etcd is",
		},
		{"no host has the virtual IP", "", "systemctl stop keepalived 2>/dev/null || true", "if [ -e /etc/keepalived ]; then systemctl start keepalived; fi", "no host has the virtual IP " + sharedAddress},
	} {
		t.Run(trouble.name, func(t *testing.T) {
			hosts := []string{trouble.host}
			if trouble.host == "" {
				hosts = masters
			}
			for _, host := range hosts {
				w.ssh(t, host, trouble.begin)
			}
			says(t, trouble.says)
			for _, host := range hosts {
				w.ssh(t, host, trouble.end)
			}
			says(t, "")
		})
	}
	t.Run("certificates expire soon", func(t *testing.T) {
		w.edit(t, renewed, `cert_renew_before = "29h59m"`)
		says(t, "its certificate ")
		w.edit(t, `cert_renew_before = "29h59m"`, renewed)
		says(t, "")
	})
	t.Run("etcd takes no writes", func(t *testing.T) {
		w.put(t, "ballast", bytes.Repeat([]byte("0123456789abcde\n"), 60_000), 0o600)
		for i := 0; ; i++ {
			r := w.kubectl(t, "create", "configmap", fmt.Sprint("ballast-", i), "--from-file="+filepath.Join(w.dir, "ballast"))
			if strings.Contains(r.stderr, "database space exceeded") {
				break
			}
			if i == 100 {
				t.Fatalf("100 objects of 1 MB fit into 16 MiB: %s", r)
			}
		}
		says(t, "etcd has raised the alarm NOSPACE")
	})
}
