package status

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestStaleRulesScript(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	if _, err := exec.LookPath("iptables-legacy"); err != nil || os.Getuid() != 0 {
		t.Skip("needs root and both iptables backends")
	}
	for _, tc := range []struct{ used, withRules, want string }{
		{"nft", "nft", ""},
		{"nft", "nft legacy", "legacy"},
		{"legacy", "legacy", ""},
		{"legacy", "nft legacy", "nft"},
	} {
		script := `systemctl() { :; }
iptables() { "iptables-` + tc.used + `" "$@"; }
for backend in ` + tc.withRules + `; do
	"iptables-$backend" -w -t nat -N KUBE-SERVICES && "iptables-$backend" -w -t nat -A KUBE-SERVICES -j RETURN || exit
done
tables=$(cat /proc/net/ip_tables_names)
(
` + staleRulesScript + `) 2>/dev/null
[ "$tables" = "$(cat /proc/net/ip_tables_names)" ] || echo "a table was created"`
		out, err := exec.Command("unshare", "--net", "sh", "-c", script).CombinedOutput()
		if got := strings.TrimSpace(string(out)); err != nil || got != tc.want {
			t.Errorf("%s is used, rules are in %s: got %q, %v; want %q", tc.used, tc.withRules, got, err, tc.want)
		}
	}
}
