package fact

import (
	"strings"
	"testing"
)

func TestCrashLastEndsLogWithCrash(t *testing.T) {
	const fatal = `{"level":"fatal","msg":"discovery failed"}`
	for name, tt := range map[string]struct{ log, want string }{
		"a panic": {
			"starting\npanic: page 2 is damaged\ngoroutine 1 [running]:\ngo.etcd.io/bbolt.(*DB).freepages.func2()\n\tgo.etcd.io/bbolt@v1.4.3/db.go:1251 +0x8d\ncreated by go.etcd.io/bbolt.(*DB).freepages in goroutine 9\npanic({0x1, 0x2})",
			"starting\npanic: page 2 is damaged"},
		"a line that the probe repeats": {fatal + "\nclosed\n" + fatal, "closed\n" + fatal},
		"no crash":                      {"main.run()\nno panic: here", "main.run()\nno panic: here"},
	} {
		if got := strings.Join(CrashLast(strings.Split(tt.log, "\n")), "\n"); got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
