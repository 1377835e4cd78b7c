package main

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/localfile"
)

func kubeconfigFlag() cli.Flag {
	return &cli.StringFlag{Name: "kubeconfig", Usage: "`FILE` after a successful apply, write the emergency kubeconfig, with full access, to this file, unless the file exists"}
}

// checkKubeconfigFlag rejects apply -kubeconfig for an inventory without Kubernetes.
func checkKubeconfigFlag(c *cli.Context, inv *inventory.Inventory) error {
	if c.String("kubeconfig") == "" || inv.Kubernetes() {
		return nil
	}
	return exit.Usage("omit -kubeconfig", "%s does not describe a Kubernetes cluster: no host has the role %q", inv.Path, "control-plane")
}

// saveKubeconfig writes the file that apply -kubeconfig names. It keeps an existing file, because
// that file may hold the credentials for other clusters.
func (a *app) saveKubeconfig(c *cli.Context, s *survey) error {
	path, inv := c.String("kubeconfig"), s.Delta.Plan.Inventory
	if path == "" {
		return nil
	}
	command := fmt.Sprintf("kinstall kubeconfig %s -out %s", inv.Path, path)
	if _, err := os.Lstat(path); err == nil {
		fmt.Fprintf(a.Err, "%s already exists and was not overwritten. To add the cluster to it: %s -merge\n", path, command)
		return nil
	}
	// The plan has already checked that pki/ is current.
	config, err := a.backend.Kubeconfig(c.Context, inv, s.passphrase, pipeline.Login{}, func(*plan.Plan) error { return nil })
	if err == nil {
		err = localfile.Replace(path, config, 0o600)
	}
	if err != nil {
		return exit.Usage("fix the cause, then run `"+command+"`", "the apply succeeded, but the kubeconfig was not written: %v", err)
	}
	if !c.Bool("json") {
		fmt.Fprintf(a.Out, "To use the cluster: kubectl --kubeconfig %s get nodes\n", path)
	}
	return nil
}

// kubeconfigAdvice says how to use a new cluster, or how a new administrator logs in. It returns "" after
// any other apply.
func kubeconfigAdvice(file string, d *plan.Delta) string {
	flags, last := "", d.History().Last
	for _, item := range d.Items {
		if name, ok := resource.AdministratorOf(item.Step.Resource.ID()); ok && (item.Change.Action == resource.Create || item.Change.Action == resource.Deferred) {
			flags = " -admin " + name
		}
	}
	if flags == "" && (len(d.Plan.Inventory.Administrators()) > 0 || last != nil && !last.Partial) {
		return ""
	}
	return fmt.Sprintf("To use the cluster: kinstall kubeconfig %s%s -out kubeconfig\n", file, flags)
}
