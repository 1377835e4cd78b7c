package ssh

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The scripts that remove staging directories keep a user's directory with a similar name.
func TestCleanupKeepsDirectoriesOfUsers(t *testing.T) {
	for name, script := range map[string]string{
		"after a day":    stagingScript,
		"after an apply": (&Client{keepAlive: time.Minute}).lockScript("/var/tmp/lock", Claim{}, ""),
	} {
		t.Run(name, func(t *testing.T) {
			tmp := t.TempDir() // replaces /var/tmp, which other tests use at the same time
			run := func(script string) (firstLine string) {
				cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.ReplaceAll(script, "/var/tmp", tmp))
				cmd.Stdin = strings.NewReader(discardLine + "\n" + releaseLine + "\n")
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%v: %s", err, out)
				}
				firstLine, _, _ = strings.Cut(string(out), "\n")
				return firstLine
			}
			kept := map[string]bool{run(stagingScript): false}
			for _, prefix := range []string{"kinstall", "kinstall-upload", "kinstall.upload"} {
				kept[run("mktemp -d /var/tmp/"+prefix+".XXXXXXXXXX")] = true
			}
			for dir := range kept {
				if err := os.Chtimes(dir, time.Time{}, time.Now().Add(-25*time.Hour)); err != nil {
					t.Fatal(err)
				}
			}
			run(script)
			for dir, want := range kept {
				if _, err := os.Stat(dir); (err == nil) != want {
					t.Errorf("%s exists: %t, want %t", filepath.Base(dir), err == nil, want)
				}
			}
		})
	}
}
