package preflight_test

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/internal/preflight"
)

// TestWildcardCheckWithStubResolver uses a server that, like systemd-resolved without LLMNR, fails each
// query for a name without a dot.
func TestWildcardCheckWithStubResolver(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	const address, serverFailure, nameError = "127.0.53.92", 2, 3
	server, err := net.ListenPacket("udp", address+":53")
	if err != nil {
		t.Skip(err)
	}
	defer server.Close()
	go func() {
		for message := make([]byte, 512); ; {
			n, client, err := server.ReadFrom(message)
			if err != nil {
				return
			}
			message[2], message[3] = 0x81, 0x80|nameError
			if firstLabel := int(message[12]); message[13+firstLabel] == 0 {
				message[3] = 0x80 | serverFailure
			}
			_, _ = server.WriteTo(message[:n], client)
		}
	}()
	resolvConf := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(resolvConf, []byte("nameserver "+address+"\nsearch corp.example\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	conditions := preflight.HostConditions()
	script := conditions[slices.IndexFunc(conditions, func(c preflight.HostCondition) bool { return c.Name == "wildcard" })].Script
	check := func() string {
		out, _ := exec.Command("unshare", "--mount", "sh", "-c", `installed() { false; }; mount --bind "$0" /etc/resolv.conf || exit`+"\n"+script, resolvConf).CombinedOutput()
		return string(out)
	}
	if got := check(); got != "" {
		t.Errorf("with a server: %s", got)
	}
	server.Close()
	if got := check(); !strings.Contains(got, "no DNS server answers") {
		t.Errorf("without a server: %q", got)
	}
}
