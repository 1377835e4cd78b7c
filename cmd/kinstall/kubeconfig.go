package main

import (
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/localfile"
)

func (a *app) kubeconfigCommand() *cli.Command {
	return &cli.Command{
		Name: "kubeconfig", ArgsUsage: "FILE",
		Usage: "create a kubeconfig for an administrator or a user",
		Description: `
Print a kubeconfig for a cluster administrator. Keep it secret: it contains a
new private key and a certificate signed by the CA in pki/. The kubeconfig
points to the cluster's endpoint. If the endpoint is one machine, the kubeconfig
also has a context CONTEXT@NODE for each control-plane node.

kinstall first checks over SSH that pki/ is current. If no control-plane node
responds, it prints a warning and continues.

With -user, the kubeconfig has only the permissions that RBAC grants to this
user and its groups (docs/guides/authentication.md). The certificate can't be
revoked. It expires after the duration that -valid sets.`,
		UsageText: `
  kinstall kubeconfig lab.hcl -out kubeconfig
  kubectl --kubeconfig kubeconfig get nodes

  # Use a kubeconfig without saving it.
  kubectl --kubeconfig <(kinstall kubeconfig lab.hcl) get nodes

  # Give a developer edit access to one namespace.
  kubectl create rolebinding developers -n shop --clusterrole=edit \
      --group=developers
  kinstall kubeconfig lab.hcl -user anna -group developers -valid 8h \
      -namespace shop -out anna.kubeconfig`,
		Flags: joined([]cli.Flag{
			&cli.StringFlag{Name: "out", Usage: "`FILE` write the kubeconfig to this file, which only you can read; the file must not exist unless you pass -force"},
			&cli.BoolFlag{Name: "force", Usage: "overwrite an existing file"},
			&cli.StringFlag{Name: "user", Usage: "`NAME` create the kubeconfig for this user instead of an administrator"},
			&cli.StringSliceFlag{Name: "group", Usage: "`GROUP,…` the groups of the user"},
			&cli.DurationFlag{Name: "valid", Usage: "`DURATION` how long the certificate is valid (default 8h0m0s with -user, otherwise the inventory's cert_validity)"},
			&cli.StringFlag{Name: "namespace", Usage: "`NAME` kubectl's default namespace"},
		}, becomeFlags(), secretFlags(), inventoryFlags()),
		Action: a.kubeconfig,
	}
}

func (a *app) kubeconfig(c *cli.Context) error {
	inv, _, err := a.load(c)
	if err != nil {
		return err
	}
	if !inv.Kubernetes() {
		return usageError("`kinstall apply` installs only the components for the hosts' roles", "%s does not describe a Kubernetes cluster: no host has the role %q", inv.Path, "control-plane")
	}
	who, err := loginOf(c, inv)
	if err != nil {
		return err
	}
	path := c.String("out")
	if path != "" && !c.Bool("force") {
		if _, err := os.Lstat(path); err == nil {
			return usageError("add -force to replace it", "%s already exists and was not overwritten", path)
		}
	}
	become, err := a.becomePassword(c)
	if err != nil {
		return err
	}
	config, err := a.backend.kubeconfig(c.Context, inv, a.passphrase(c), who, func(p *plan.Plan) error {
		hosts, leave := a.connect(c, &prepared{connect: a.backend.connect(inv)}, become, nil)
		defer leave()
		return a.checkPKI(c.Context, p, hosts)
	})
	if err != nil {
		return err
	}
	if path == "" {
		_, err := a.out.Write(config)
		return err
	}
	return localfile.Replace(path, config, 0o600)
}

// userValidity is the default validity of a user's kubeconfig. It is short, because the certificate
// cannot be revoked.
const userValidity = 8 * time.Hour

// loginOf reads the kubeconfig's identity from the flags. It rejects names that start with
// "system:", because they could give a regular user administrator rights.
func loginOf(c *cli.Context, inv *inventory.Inventory) (login, error) {
	who := login{user: c.String("user"), groups: list(c.StringSlice("group")), validity: c.Duration("valid"), namespace: c.String("namespace")}
	for _, name := range append([]string{who.user}, who.groups...) {
		if strings.HasPrefix(name, "system:") {
			return who, usageError("omit -user to create an administrator's kubeconfig", "kinstall kubeconfig: %q is reserved: Kubernetes uses all names that start with system:", name)
		}
		if strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
			return who, usageError("", "kinstall kubeconfig: %q is not a valid name: it contains unprintable characters", name)
		}
	}
	switch longest := inv.Cluster.CertValidity; {
	case who.user == "" && (c.IsSet("user") || len(who.groups) > 0):
		return who, usageError("name the user, as in -user anna -group developers", "kinstall kubeconfig: -user is missing or empty")
	case c.IsSet("valid") && (who.validity <= 0 || who.validity > longest):
		return who, usageError("", "kinstall kubeconfig: -valid %s is not between 0 and the inventory's cert_validity, %s", who.validity, longest)
	case who.namespace != "" && len(validation.IsDNS1123Label(who.namespace)) > 0:
		return who, usageError("use only lowercase letters, digits and dashes", "kinstall kubeconfig: -namespace %q is not a valid namespace name", who.namespace)
	case who.user != "" && who.validity == 0:
		who.validity = min(userValidity, longest)
	}
	return who, nil
}
