package probe

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
)

func TestDenialDescriptions(t *testing.T) {
	const (
		auditd  = "type=AVC msg=audit(1700000000.123:45): "
		haproxy = ` scontext=system_u:system_r:haproxy_t:s0 tcontext=system_u:object_r:`
		read    = `avc:  denied  { read open } for  pid=7 comm="haproxy" name="ca.crt" dev="vda1" ino=9` + haproxy + `kubernetes_file_t:s0 tclass=file permissive=0`
		want    = "SELinux denied read open on file ca.crt (kubernetes_file_t) for haproxy (haproxy_t)"
	)
	for line, want := range map[string]string{
		auditd + read:                                  want,
		"node=emei " + auditd + read:                   want,
		"1700000000.123456 emei audit[7]: AVC " + read: want,
		"1700000000.123456 emei kernel: audit: type=1400 audit(1700000000.123:45): " + read: want,

		auditd + `avc:  denied  { name_connect } for  pid=7 comm="haproxy" dest=6443` + haproxy + `unreserved_port_t:s0 tclass=tcp_socket permissive=0`: "SELinux denied name_connect on port 6443 (unreserved_port_t) for haproxy (haproxy_t)",
		auditd + `avc:  denied  { sys_chroot } for  pid=7 comm="haproxy" capability=18 ` + haproxy + `haproxy_t:s0 tclass=capability permissive=0`:      "SELinux denied the capability sys_chroot for haproxy (haproxy_t)",

		auditd + `apparmor="DENIED" operation="open" class="file" profile="/usr/sbin/haproxy" name="/etc/kubernetes/pki/ca.crt" pid=7 comm="haproxy" requested_mask="r"`: "AppArmor denied open on /etc/kubernetes/pki/ca.crt for haproxy (profile /usr/sbin/haproxy)",
		auditd + `apparmor="DENIED" operation="capable" class="cap" profile="bird" pid=7 comm="bird" capability=7  capname="setuid"`:                                     "AppArmor denied the capability setuid for bird (profile bird)",

		// The file name has an escape sequence and a newline.
		auditd + strings.Replace(read, `"ca.crt"`, "1B5B324A0A78", 1): strings.Replace(want, "ca.crt", `\x1b[2J\nx`, 1),

		auditd + strings.Replace(read, "permissive=0", "permissive=1", 1):                     "",
		auditd + `apparmor="ALLOWED" operation="open" profile="haproxy" pid=7 comm="haproxy"`: "",
		"type=USER msg=audit(1700000000.123:45): pid=8 uid=1000 msg='" + auditd + read + "'":  "",
		read[20:]: "",
	} {
		got, ok := parseDenial(line)
		if got.text != want || ok && (got.at.Unix() != 1700000000 || got.pid != "7") {
			t.Errorf("%s\ngot  %+v\nwant %s", line, got, want)
		}
		if hint := fact.Hint(got.text); ok && !strings.Contains(hint, "selinux.md") && !strings.Contains(hint, "chroot") {
			t.Errorf("%s: hint %q", got.text, hint)
		}
	}
}

// A failure is blamed only on a denial of the same program at the time of the failure.
func TestDenialIsTheCauseOfAFailure(t *testing.T) {
	const (
		failed  = "LoadState=loaded\nActiveState=failed\nSubState=failed\nResult=exit-code\nExecMainCode=1\nExecMainStatus=1\nExecMainPID=4711"
		running = "LoadState=loaded\nActiveState=active\nSubState=running"
	)
	for _, c := range []struct {
		name, unit, state, log, process string
		started, changed, denied        int // seconds ago
		want                            bool
	}{
		{"the program", "haproxy.service", failed, "Permission denied", `pid=1 comm="haproxy" scontext=u:r:x_t`, 5, 4, 5, true},
		{"its process ID", "mine.service", failed, "", `pid=4711 comm="other" scontext=u:r:x_t`, 5, 4, 5, true},
		{"a script in its domain", "keepalived.service", failed, "", `pid=1 comm="bash" scontext=u:r:keepalived_t`, 5, 4, 5, true},
		{"a unit with another name", "kinstall-balancer.service", failed, "", `pid=1 comm="haproxy" scontext=u:r:x_t`, 5, 4, 5, true},
		{"systemd before the start", "etcd.service", failed, "", `pid=1 comm="(etcd)" scontext=u:r:init_t`, 5, 4, 5, true},
		{"an old failure", "haproxy.service", failed, "", `pid=1 comm="haproxy" scontext=u:r:x_t`, 3000, 2999, 3000, true},
		{"another program", "haproxy.service", failed, "Permission denied", `pid=1 comm="chronyd" scontext=u:r:chronyd_t`, 5, 4, 5, false},
		{"an earlier start", "haproxy.service", failed, "", `pid=1 comm="haproxy" scontext=u:r:x_t`, 5, 4, 40, false},
		{"the start before an automatic restart", "haproxy.service", "LoadState=loaded\nActiveState=activating\nSubState=start\nNRestarts=3", "Permission denied", `pid=1 comm="haproxy" scontext=u:r:x_t`, 5, 5, 40, true},
		{"many lines after the cause", "haproxy.service", failed, "Permission denied" + strings.Repeat("\nFatal errors found", 30), `pid=1 comm="haproxy" scontext=u:r:x_t`, 5, 4, 5, true},
		{"long before the failure", "haproxy.service", failed, "", `pid=1 comm="haproxy" scontext=u:r:x_t`, 3000, 4, 2000, false},
		{"another cause in the log", "haproxy.service", failed, "address already in use", `pid=1 comm="haproxy" scontext=u:r:x_t`, 5, 4, 5, false},
		{"only systemd's log", "haproxy.service", failed, "haproxy.service: Main process exited", `pid=1 comm="haproxy" scontext=u:r:x_t`, 5, 4, 5, true},
		{"a running unit's port", "haproxy.service", running, "", `pid=1 comm="haproxy" dest=6443 scontext=u:r:x_t`, 300, 300, 2, true},
		{"a running unit's port, long ago", "haproxy.service", running, "", `pid=1 comm="haproxy" dest=6443 scontext=u:r:x_t`, 300, 300, 200, false},
		{"a running unit's optional file", "haproxy.service", running, "", `pid=1 comm="haproxy" name="urandom" scontext=u:r:x_t`, 300, 300, 2, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			host := fact.Host{Time: time.Unix(1700000000, 0), Uptime: 10000 * time.Second}
			block := fmt.Sprintf("%s\nExecMainStartTimestampMonotonic=%d000000\nStateChangeTimestampMonotonic=%d000000", c.state, 10000-c.started, 10000-c.changed)
			p := parser{used: map[string]bool{}, answers: map[string]answer{
				"units": {text: []byte(block)}, logLabel(0): {text: []byte(c.log)},
				"denials": {text: fmt.Appendf(nil, "type=AVC msg=audit(%d.000:1): avc:  denied  { read } for  %s tcontext=u:r:y_t tclass=file\n", 1700000000-c.denied, c.process)},
			}}
			set := fact.NewSet(host)
			p.readDenials()
			p.units(set, []fact.Query{{Kind: fact.KindUnit, Name: c.unit}})
			unit, err := set.Unit(c.unit)
			if err != nil || (unit.Denial != "") != c.want || c.state == failed && strings.Contains(unit.Trouble(), "SELinux denied") != c.want {
				t.Errorf("denial %q, trouble %q, %v", unit.Denial, unit.Trouble(), err)
			}
		})
	}
}

// HAProxy on Debian is denied several optional files at each start. They are not the cause.
func TestLikeliestOfSeveralDenials(t *testing.T) {
	const noise = `{ read } for  name="ACCVRAIZ1.crt" tclass=file`
	for _, c := range []struct{ log, cause, want string }{
		{"cannot bind UNIX socket (Permission denied) [/run/haproxy/admin.sock].", `{ dac_override } for  tclass=capability`, "dac_override"},
		{"[haproxy.main()] Cannot chroot(/var/lib/haproxy).", `{ sys_chroot } for  tclass=capability`, "sys_chroot"},
		{"Couldn't open the ca-file '/etc/haproxy/kinstall-ca.crt' (Permission denied).", `{ read } for  name="kinstall-ca.crt" tclass=file`, "kinstall-ca.crt"},
		{"unknown keyword 'bnid' in 'frontend' section", noise, ""},
	} {
		var p parser
		for _, record := range []string{noise, c.cause, noise} {
			d, _ := parseDenial("type=AVC msg=audit(1700000000.000:1): avc:  denied  " + record + ` comm="haproxy"`)
			p.denials = append(p.denials, d)
		}
		if got := p.likeliestDenial("haproxy", "", time.Time{}, rankByLog(c.log)); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q", c.log, got)
		}
	}
}

func TestDenialOfAStaticPod(t *testing.T) {
	d, _ := parseDenial(`type=AVC msg=audit(1700000000.000:1): avc:  denied  { read } for  pid=1 comm="kube-controller" name="ca.crt" scontext=u:r:container_t tcontext=u:r:y_t tclass=file`)
	p, host := parser{denials: []denial{d}}, fact.Host{Time: time.Unix(1700000060, 0)}
	for name, want := range map[string]string{"kube-controller-manager": "does not run: restarted 3 times; " + d.text, "kube-scheduler": "does not run: restarted 3 times"} {
		if pod, err := p.staticPod(name, []byte("pod 0a 3 - -\n\nopen /etc/kubernetes/pki/ca.crt: permission denied"), host); err != nil || pod.Trouble() != want {
			t.Errorf("%s: %q, %v", name, pod.Trouble(), err)
		}
	}
}

// The probe reads denials from auditd's log and from the journal. For a running unit it reads them
// only on request.
func TestDenialsAreRead(t *testing.T) {
	for name, shell := range shells(t) {
		t.Run(name, func(t *testing.T) {
			m, log := newMachine(t, shell), filepath.Join(t.TempDir(), "audit.log")
			record := func(program string) string {
				return fmt.Sprintf(`audit(%d.000:1): avc:  denied  { read } for  pid=1 comm="%s" dest=6443 scontext=u:r:x_t tcontext=u:r:y_t tclass=file`, time.Now().Unix(), program)
			}
			write(t, log, "type=SYSCALL other\ntype=AVC msg="+record("haproxy")+"\n", 0o644)
			m.program(t, "journalctl", fmt.Sprintf(`case "$*" in *_TRANSPORT=kernel*) echo '%d.000000 emei kernel: audit: type=1400 %s' ;; esac`, time.Now().Unix(), record("nginx")))
			for _, c := range []struct {
				state         string
				request, want bool
			}{{"failed", false, true}, {"active", true, true}, {"active", false, false}} {
				block := "LoadState=loaded\nExecMainStartTimestampMonotonic=1\nActiveState=" + c.state
				m.systemctl(t, block, block)
				queries := []fact.Query{{Kind: fact.KindUnit, Name: "haproxy.service", Content: c.request}, {Kind: fact.KindUnit, Name: "nginx.service"}}
				script := strings.NewReplacer("=/var/log/audit/audit.log", "="+log, "=/sys/fs/selinux/enforce", "="+log).Replace(m.script(t, queries))
				set, err := Parse(m.run(t, script), queries)
				if err != nil {
					t.Fatal(err)
				}
				for _, q := range queries {
					if unit, _ := set.Unit(q.Name); (unit.Denial != "") != c.want {
						t.Errorf("%+v: %s: %q", c, q.Name, unit.Denial)
					}
				}
			}
		})
	}
}
