package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/cmd/internal/exit"
)

func TestApplyWritesKubeconfig(t *testing.T) {
	const written, hint = "kubeconfig of wuxia\n", "To use the cluster: kubectl --kubeconfig admin.conf get nodes\n"
	for name, tc := range map[string]struct {
		setup   func(*testHarness)
		flags   string
		code    int
		content string // "" if admin.conf must not exist
		out     string // the end of standard output
		err     string // a part of standard error
		refused bool   // if true, nothing may be applied
	}{
		"changes":    {content: written, out: ".\n" + hint},
		"no changes": {setup: noChanges, content: written, out: hint},
		"JSON":       {flags: "-json", content: written, out: "}\n"},
		"existing file": {
			setup:   func(th *testHarness) { write(th.t, "admin.conf", "other clusters") },
			content: "other clusters", err: "kinstall kubeconfig lab.hcl -out admin.conf -merge",
		},
		"failed apply":      {setup: func(th *testHarness) { th.fleet.apply = failFirst(exitFailed("write file")) }, code: exit.Failure},
		"missing directory": {flags: "-kubeconfig missing/admin.conf", code: exit.Failure, err: "the apply succeeded, but"},
		"no Kubernetes":     {setup: dockerOnly, code: exit.Failure, err: "omit -kubeconfig", refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			th := newTestHarness(t)
			th.fleet.apply = succeed
			if tc.setup != nil {
				tc.setup(th)
			}
			if !strings.Contains(tc.flags, "-kubeconfig") {
				tc.flags += " -kubeconfig admin.conf"
			}
			code := th.run(strings.Fields("apply lab.hcl -yes " + tc.flags)...)
			out := th.out.String()
			if code != tc.code || !strings.HasSuffix(out, tc.out) || !strings.Contains(th.err.String(), tc.err) || strings.Contains(out, "kinstall kubeconfig") {
				t.Errorf("exit code %d:\n%s%s", code, out, th.err.String())
			}
			if slices.Contains(th.fleet.calls, "apply") == tc.refused {
				t.Errorf("calls: %q", th.fleet.calls)
			}
			if content, _ := os.ReadFile("admin.conf"); string(content) != tc.content {
				t.Errorf("admin.conf contains %q, want %q", content, tc.content)
			}
			if info, err := os.Stat("admin.conf"); err == nil && tc.content == written && info.Mode().Perm() != 0o600 {
				t.Errorf("mode %04o", info.Mode().Perm())
			}
		})
	}
}
