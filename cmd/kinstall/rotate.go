package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

func (a *app) rotateCommand() *cli.Command {
	return &cli.Command{
		Name: "rotate", ArgsUsage: "[FILE] CA",
		Usage: "rotate a CA or the service account signing key",
		Description: `
Replace a CA and reissue its certificates while the cluster keeps running. CA is
kubernetes, etcd or front-proxy. Use service-account to rotate the key that
signs service account tokens.

A rotation has three stages. Each stage shows a plan and asks for confirmation.

  1. All hosts trust the new CA in addition to the old one.
  2. The new CA signs all certificates.
  3. The hosts stop trusting the old CA.

Pods that know only the old CA or key would lose access to the API, so kinstall
restarts their workloads first. To resume an interrupted rotation, run the same
command again.`,
		UsageText: `
  kinstall rotate lab.hcl kubernetes
  kinstall rotate lab.hcl etcd -dry-run           preview the next stage
  kinstall rotate lab.hcl kubernetes -keep-pods   restart workloads yourself`,
		Flags: joined([]cli.Flag{
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the plan of the next stage"},
			&cli.BoolFlag{Name: "keep-pods", Usage: "do not restart workloads; stop if any pods need a restart"},
			acceptOutageFlag(),
		}, without(applyFlags(), "json"), without(connectionFlags(), "skip-unreachable"), secretFlags(), outputFlags(), inventoryFlags()),
		Action: a.rotate,
	}
}

// The stages map holds the heading of each rotation stage.
var stages = map[resource.Stage]string{
	resource.StageTrust:  "Stage 1 of 3: hosts trust the new %s in addition to the old one.",
	resource.StageSign:   "Stage 2 of 3: signing switches to the new %s, and everything that the old one signed is reissued.",
	resource.StageForget: "Stage 3 of 3: the old %s is no longer trusted. Credentials that it signed for users and programs outside the plan stop working.",
}

func (a *app) rotate(c *cli.Context) error {
	args := c.Args().Slice()
	if len(args) != 2 {
		return exit.Usage("for example: kinstall rotate lab.hcl kubernetes", "kinstall rotate: expected an inventory and the name of a CA")
	}
	if names := plan.AuthorityNames(); !slices.Contains(names, args[1]) {
		return exit.Usage(suggestionOr("use one of "+strings.Join(names, ", "), args[1], names), "kinstall rotate: unknown CA %q", args[1])
	}
	if !c.Bool("yes") && !c.Bool("dry-run") && !a.InTerminal {
		return exit.Usage("add -yes to rotate without confirmation", "kinstall rotate: there is no terminal for the confirmation prompt")
	}
	r, err := requestFor(c, args[0])
	if err != nil {
		return err
	}
	description := "kinstall rotate"
	if c.Bool("dry-run") {
		description = "" // a.survey locks the hosts only if it gets a description
	}
	ca, advance := args[1], ""
	r.compile = func(inv *inventory.Inventory, lock *inventory.Lock, secret pipeline.Passphrase) (*pipeline.Prepared, hcl.Diagnostics, error) {
		return a.backend.Prepare(c.Context, inv, lock, secret, advance)
	}
	r.adapt = func(_ *pipeline.Prepared, p *plan.Plan) (*plan.Plan, error) { return p.Rotate(ca), nil }
	for done := false; !done; {
		// First plan without advancing the rotation. Plan the next stage only if that plan is
		// empty, which means that all hosts have completed the previous stage.
		advance = ""
		s, err := a.survey(c, r, description)
		if err == nil && isConverged(s.Delta) {
			s.close()
			advance = ca
			s, err = a.survey(c, r, description)
		}
		if err != nil {
			return err
		}
		done, err = a.rotateStage(c, r, ca, s)
		s.close()
		if err != nil || c.Bool("dry-run") {
			return err
		}
	}
	return a.print(fmt.Sprintf("\nThe %s has been rotated.%s\n", describeCA(args[1]), followUps[args[1]]))
}

// describeCA returns the name of a CA or key for messages, such as "etcd CA" or "service account
// signing key".
func describeCA(name string) string {
	if name == plan.AuthorityServiceAccount {
		return "service account signing key"
	}
	return name + " CA"
}

// isConverged reports whether all hosts are reachable and up to date.
func isConverged(d *plan.Delta) bool {
	return d.Summary().Changes() == 0 && len(d.Problems) == 0 && len(d.Unreachable) == 0
}

// followUps describes what the user must do after the rotation of each CA or key.
var followUps = map[string]string{
	plan.AuthorityKubernetes: " Create and distribute new kubeconfigs: `kinstall kubeconfig`.",
	plan.AuthorityEtcd:       " Your own etcd clients need new certificates.",
	plan.AuthorityServiceAccount: " Tokens stored in Secrets are no longer valid. To list those Secrets, run:\n" +
		"kubectl get secrets -A --field-selector type=kubernetes.io/service-account-token",
}

// rotateStage shows and applies one plan of a CA rotation. The plan is either the next stage, or
// the pending changes that the hosts need before that stage. rotateStage reports whether it applied
// the last stage.
func (a *app) rotateStage(c *cli.Context, r request, ca string, s *survey) (last bool, err error) {
	stage, text := resource.Stage(""), "The hosts need the following changes before the next stage."
	for _, item := range s.Delta.Items {
		if of, ok := item.Step.Resource.(resource.Authority); ok && of.Stage != "" {
			stage, text = of.Stage, fmt.Sprintf(stages[of.Stage], describeCA(of.Name))
		}
	}
	format, err := formatOf(c)
	if err != nil {
		return false, err
	}
	if err := a.print("\n" + text + "\n\n"); err != nil {
		return false, err
	}
	if err := a.printPlan(c, format, render.NewDocument(s.Delta)); err != nil {
		return false, err
	}
	if n := len(s.Delta.Unreachable); n > 0 {
		return false, &exit.Error{Code: exit.Unreachable, Err: fmt.Errorf("%s unreachable, nothing was changed", isOrAre(n, "host")),
			Advice: "a host that misses a stage can no longer communicate with the cluster: start the host, or remove it from the inventory and apply; then run this command again"}
	}
	if err := blockingError(nil, s.Delta); err != nil {
		return false, err
	}
	outdated, err := s.Fleet.Outdated(c.Context, ca, stage)
	if err != nil {
		return false, err
	}
	if err := a.print(outdatedText(outdated)); err != nil || c.Bool("dry-run") {
		return false, err
	}
	if n := len(outdated.Workloads) + len(outdated.Pods); n > 0 && c.Bool("keep-pods") {
		return false, exit.Usage("restart them, then run this command again", "%s would lose access to the API, nothing was changed", english.Count(n, "workload"))
	}
	if err := a.authorize(c, s.Delta, c.Bool("yes"), "\nApply these changes? Only 'yes' is accepted: ", "yes"); err != nil {
		return false, err
	}
	if len(outdated.Workloads) > 0 {
		services, err := s.Fleet.Restart(c.Context, s.Delta, outdated.Workloads)
		if err := cmp.Or(err, a.print(servicesText(services, c.Bool("verbose")))); err != nil {
			return false, err
		}
	}
	report, err := a.executePlan(c, s)
	return stage == resource.StageForget, a.reportResult(c, r.File, nil, s.Delta, report, err)
}

// outdatedText lists the workloads and pods that may trust only the old CA or key.
func outdatedText(o cluster.Outdated) string {
	var b strings.Builder
	if len(o.Workloads) > 0 {
		b.WriteString("\nThese workloads are restarted first, because their pods may know only the old key:\n")
		for _, w := range o.Workloads {
			b.WriteString("  " + render.Clean(w.String()) + "\n")
		}
	}
	if len(o.Pods) > 0 {
		b.WriteString("\nkinstall can't restart these pods, and they may lose access to the API. Save the data in their emptyDir volumes, then recreate them:\n")
		for _, pod := range o.Pods {
			b.WriteString("  " + render.Clean(pod) + "\n")
		}
	}
	return b.String()
}
