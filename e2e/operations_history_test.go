package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

// historyCheckout copies the inventory's directory to dir, as a colleague or a CI job would. It
// returns a world that runs kinstall in the copy.
func historyCheckout(t *testing.T, w *world, dir string) *world {
	t.Helper()
	if r := w.exec(t, "cp", "-a", w.dir+"/.", dir); r.code != 0 {
		t.Fatal(r)
	}
	checkout := *w
	checkout.dir, checkout.inventory = dir, filepath.Join(dir, filepath.Base(w.inventory))
	return &checkout
}

// historyOfPlan runs a plan and returns two lists. The first names the settings that an earlier
// apply changed and that this plan would change back. The second has the kinds of the plan's
// destructive changes.
func historyOfPlan(t *testing.T, w *world, flags ...string) (undoes, destructive []string) {
	t.Helper()
	var doc struct {
		History struct{ Undoes []struct{ Setting string } }
		Risks   []struct {
			Kind        string
			Destructive bool
		}
	}
	r := w.run(t, append([]string{"plan", "-json", w.inventory}, flags...)...)
	if err := json.Unmarshal([]byte(r.stdout), &doc); err != nil {
		t.Fatalf("%v: %s", err, r)
	}
	for _, u := range doc.History.Undoes {
		undoes = append(undoes, u.Setting)
	}
	for _, risk := range doc.Risks {
		if risk.Destructive {
			destructive = append(destructive, risk.Kind)
		}
	}
	return undoes, destructive
}

func historyExpectUndoes(t *testing.T, w *world, want ...string) {
	t.Helper()
	if got, _ := historyOfPlan(t, w); !cmp.Equal(want, got) {
		t.Errorf("the plan undoes %q, want %q", got, want)
	}
}

// TestOperationsHistory manages one cluster from an up-to-date directory, an outdated copy and
// fresh clones.
func TestOperationsHistory(t *testing.T) {
	partOf(t, "operations")
	const songshan = "host \"songshan\" {\n  address = \"10.89.0.13\"\n  roles   = [\"worker\"]\n}\n"
	w := newWorld(t, "e2e-history", kubernetes("history")...)
	w.edit(t, songshan, "# more hosts\n")
	w.apply(t)
	colleague := historyCheckout(t, w, t.TempDir())
	w.edit(t, "# more hosts\n", songshan+"\nencryption {\n  key = \"one\"\n}\n")
	if undoes, destructive := historyOfPlan(t, w); len(undoes) > 0 || !slices.Equal(destructive, []string{"api-outage"}) {
		t.Errorf("a forward edit undoes %q and has the destructive changes %q", undoes, destructive)
	}
	w.apply(t)

	t.Run("an outdated inventory", func(t *testing.T) {
		historyExpectUndoes(t, colleague, "encryption", `host "songshan"`)
		key, err := os.ReadFile(filepath.Join(w.dir, "pki", "encryption-one.key"))
		if err == nil {
			err = os.WriteFile(filepath.Join(colleague.dir, "pki", "encryption-one.key"), key, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		r := colleague.mustRun(t, "plan", colleague.inventory)
		top, _, _ := strings.Cut(r.stdout, "\n# changes")
		t.Logf("the top of the plan:\n%s", top)
		top = strings.Join(strings.Fields(top), " ")
		for _, want := range []string{"# risks ! decryption: all secrets", "! host-removal: hosts are removed from the cluster: songshan", "different inventory last apply: by ", "from " + w.inventory, "undoes: encryption, added by "} {
			if !strings.Contains(top, want) {
				t.Errorf("the top of the plan lacks %q", want)
			}
		}
		saved := filepath.Join(t.TempDir(), "outdated.plan")
		colleague.mustRun(t, "plan", "-out", saved, colleague.inventory)
		for _, args := range [][]string{{"apply", "-yes", colleague.inventory}, {"apply", saved}, {"rotate", "-yes", colleague.inventory, "etcd"}, {"reset", "-yes", "-host", "huashan", colleague.inventory}} {
			if r := colleague.run(t, args...); r.code != 1 || !strings.Contains(r.stderr, "the inventory is outdated") {
				t.Errorf("%v: %s", args, r)
			}
		}
		w.unchanged(t)
		if stored := w.ssh(t, "taishan", "zcat "+fact.HistoryPath); strings.Contains(stored, strings.TrimSpace(string(key))) {
			t.Error("the history holds the encryption key")
		}
	})

	t.Run("fresh clones raise no alarm", func(t *testing.T) {
		previous := "north"
		for _, zone := range []string{"east", "south"} {
			w.edit(t, `"`+previous+`"`, `"`+zone+`"`)
			clone := historyCheckout(t, w, t.TempDir())
			if r := clone.apply(t, "-limit", "huashan"); strings.Contains(r.stdout, "different inventory") || r.stderr != "" {
				t.Errorf("a forward edit: %s", r)
			}
			previous = zone
		}
		historyExpectUndoes(t, colleague, "encryption", `host "huashan".labels.zone`, `host "songshan"`)
	})

	t.Run("a deliberate revert", func(t *testing.T) {
		w.edit(t, `"south"`, `"east"`)
		historyExpectUndoes(t, w, `host "huashan".labels.zone`) // another directory made the change
		saved := filepath.Join(t.TempDir(), "revert.plan")
		w.mustRun(t, "plan", "-out", saved, w.inventory)
		w.apply(t, "-limit", "songshan") // a new history entry does not invalidate the saved plan
		w.mustRun(t, "apply", "-allow-revert", saved)
		w.unchanged(t)
	})

	t.Run("git revert in CI needs no flag", func(t *testing.T) {
		repository := historyCheckout(t, w, t.TempDir())
		job := func(script string) result {
			t.Helper()
			repository.shell(t, script)
			runner := repository.gitClone(t)
			runner.mustRun(t, "recover", runner.inventory)
			return runner.run(t, "apply", "-yes", runner.inventory)
		}
		for _, c := range []struct {
			script, zone string
			code         int
		}{
			{"git init --quiet && git add inventory.hcl " + toolboxFile + " && git commit --quiet -m first && sed -i s/east/west/ inventory.hcl && git commit --quiet -am west", "west", 0},
			{"git checkout --quiet -b old HEAD~", "west", 1},
			{"git checkout --quiet - && git revert --no-edit HEAD", "east", 0},
		} {
			if r := job(c.script); r.code != c.code || w.mustKubectl(t, "get", "node", "huashan", "-o", "jsonpath={.metadata.labels.zone}") != c.zone {
				t.Errorf("after %s: %s", c.script, r)
			}
		}
	})

	t.Run("a quota below the size of etcd's database", func(t *testing.T) {
		small := historyCheckout(t, w, t.TempDir())
		small.edit(t, songshan, songshan+"etcd {\n  args = { quota-backend-bytes = 500000 }\n}\n")
		small.expectRun(t, 1, "is too small for its database", "apply", "-yes")
		w.mustKubectl(t, "create", "configmap", "writable")
	})

	swapped := func(t *testing.T) {
		for _, preparation := range []string{"", "preparation {\n  set_hostname = true\n}\n"} {
			mixed := historyCheckout(t, w, t.TempDir())
			mixed.edit(t, songshan, strings.Replace(songshan, "0.13", "0.12", 1)+preparation)
			mixed.edit(t, "10.89.0.12", "10.89.0.13")
			r := mixed.run(t, "apply", "-yes", mixed.inventory)
			said := strings.Join(strings.Fields(r.stdout+r.stderr), " ")
			if r.code != 1 || !strings.Contains(said, `10.89.0.13 was installed as host "songshan"`) || !strings.Contains(said, `10.89.0.12 was installed as host "huashan"`) || strings.Contains(said, "rename the machine") {
				t.Fatalf("swapped addresses: %s", r)
			}
		}
	}
	t.Run("swapped addresses", swapped)

	t.Run("a cluster of an earlier version", func(t *testing.T) {
		hosts := []string{"taishan", "huashan", "songshan"}
		const running = "pgrep -d ' ' -x 'etcd|kubelet|kube-apiserver|containerd'"
		before := map[string]string{}
		for _, host := range hosts {
			before[host] = w.ssh(t, host, "rm -f "+fact.HistoryPath+`; sed -i '/^  "host": /d' `+fact.StatePath+"; "+running)
		}
		swapped(t)
		if r := w.apply(t); !strings.Contains(r.stdout, "No changes") {
			t.Errorf("the first apply: %s", r)
		}
		for _, host := range hosts {
			w.ssh(t, host, `grep -F '"host": "`+host+`"' `+fact.StatePath)
			if now := w.ssh(t, host, running); now != before[host] {
				t.Errorf("%s: the processes were %s and are %s", host, before[host], now)
			}
		}
		written := w.ssh(t, "taishan", "sha256sum "+fact.HistoryPath)
		w.apply(t)
		if w.ssh(t, "taishan", "sha256sum "+fact.HistoryPath) != written {
			t.Error("a second apply without changes rewrote the history")
		}
	})

	t.Run("a removed machine is reused under another name", func(t *testing.T) {
		w.edit(t, songshan, "# more hosts\n")
		w.apply(t)
		w.edit(t, "# more hosts\n", strings.Replace(songshan, `"songshan" {`, "\"hengshan\" {\n  hostname = \"songshan\"", 1))
		w.mustRun(t, "plan", w.inventory)
	})
}
