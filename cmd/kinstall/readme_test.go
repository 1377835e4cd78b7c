package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
)

// TestReadme runs the README's kinstall commands in order, with the README's inventory and a fake
// fleet.
func TestReadme(t *testing.T) {
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```hcl\n(.*?)```").FindSubmatch(readme)
	if example == nil {
		t.Fatal("the README shows no inventory")
	}
	commands := regexp.MustCompile(`(?m)^    kinstall (.*?)(?:\s+#.*)?$`).FindAllSubmatch(readme, -1)
	if len(commands) < 3 {
		t.Fatalf("the README shows %d commands", len(commands))
	}
	for _, command := range commands {
		args := strings.Fields(string(command[1]))
		t.Run(strings.Join(args, " "), func(t *testing.T) {
			th := newTestHarness(t)
			th.fleet.apply = succeed
			if args[0] != "init" {
				write(t, args[len(args)-1], string(example[1]))
			}
			th.fleet.observed.Hosts = map[string]plan.Observation{}
			for _, login := range args {
				if _, address, ok := strings.Cut(login, "@"); ok {
					th.fleet.observed.Hosts[login] = plan.Observation{SSH: plan.SSHLogin{Address: address}, Facts: fact.NewSet(fact.Host{Addresses: []string{address}})}
				}
			}
			if args[0] == "apply" {
				args = append(args, "-yes") // other tests cover the prompt
			}
			if code := th.run(args...); code != 0 {
				t.Errorf("exit code %d\n%s%s", code, th.out.String(), th.err.String())
			}
		})
	}
}
