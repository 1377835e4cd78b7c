package fact

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Complaints returns only the warnings and errors of a log, or the whole log if it has none. Each
// case has one informational line and one warning or error.
func TestWarningsAndErrorsInLogs(t *testing.T) {
	for _, test := range []struct{ name, well, complaint string }{
		{"klog", `I1220 02:01:07.412345    1234 server.go:487] "Kubelet version" kubeletVersion="v1.36.3"`,
			`E1220 02:01:07.512345    1234 run.go:72] "command failed" err="unknown flag: --no-such-flag"`},
		{"etcd", `{"level":"info","ts":"2026-12-20T02:01:07.412Z","caller":"etcdmain/etcd.go:64","msg":"Running: "}`,
			`{"level":"warn","ts":"2026-12-20T02:01:07.512Z","caller":"etcdmain/etcd.go:75","msg":"failed to verify flags","error":"[…]"}`},
		{"containerd", `time="2026-12-20T02:01:07Z" level=info msg="starting containerd" version=2.1.4`,
			`time="2026-12-20T02:01:07Z" level=fatal msg="level=info is not all"`},
		{"nginx", `2026/12/20 02:01:07 [notice] 419#419: signal process started`,
			`2026/12/20 02:01:07 [emerg] 419#419: bind() to 0.0.0.0:80 failed (98: Address already in use)`},
		{"HAProxy", `[NOTICE]   (31419) : haproxy version is 3.0.11`,
			`[ALERT]    (31419) : Binding [/etc/haproxy/kinstall.cfg:17] for frontend kinstall-apiserver: cannot bind socket`},
		{"a level in an error", `[NOTICE]   (31419) : haproxy version is 3.0.11`,
			`Error: unknown level=info in the configuration, want one of [debug] [info]`},
		{"no level", `I1220 02:01:07.412345    1234 server.go:487] "Kubelet version"`, `Error: unknown flag: --no-such-flag`},
	} {
		t.Run(test.name, func(t *testing.T) {
			if diff := cmp.Diff([]string{test.complaint}, Complaints([]string{test.well, test.complaint, test.well})); diff != "" {
				t.Errorf("of a log with one complaint (-want +got):\n%s", diff)
			}
			if got := Complaints([]string{test.well, test.well}); strings.Join(got, "\n") != test.well+"\n"+test.well {
				t.Errorf("of a log without complaints: %q, want all of it", got)
			}
		})
	}
}
