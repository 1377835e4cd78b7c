package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/cmd/kinstall/internal/kubeconfig"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/localfile"
)

func (a *app) kubeconfigCommand() *cli.Command {
	return &cli.Command{
		Name: "kubeconfig", ArgsUsage: "[FILE]",
		Usage: "create a kubeconfig for an administrator or a user",
		Description: `
Print a kubeconfig. Keep it secret: it contains a new private key and a
certificate signed by the CA in pki/. The kubeconfig points to the cluster's
endpoint. If the endpoint is one machine, the kubeconfig also has a context
CONTEXT@NODE for each control-plane node.

With -admin, the kubeconfig is for one of the inventory's administrators.
Removing that name from the inventory ends the access. Without -admin or -user,
the kubeconfig is for emergencies: it bypasses RBAC, and only a rotation of the
CA revokes it.

kinstall first checks over SSH that pki/ is current. If no control-plane node
responds, it prints a warning and continues.

With -user, the kubeconfig has only the permissions that RBAC grants to this
user and its groups (docs/guides/authentication.md). The certificate can't be
revoked. It expires after the duration that -valid sets.`,
		UsageText: `
  kinstall kubeconfig lab.hcl -admin anna -out kubeconfig
  kubectl --kubeconfig kubeconfig get nodes

  # Add the cluster to ~/.kube/config.
  kinstall kubeconfig lab.hcl -admin anna -merge

  # Use a kubeconfig without saving it.
  kubectl --kubeconfig <(kinstall kubeconfig lab.hcl) get nodes

  # Give a developer edit access to one namespace.
  kubectl create rolebinding developers -n shop --clusterrole=edit \
      --group=developers
  kinstall kubeconfig lab.hcl -user anna -group developers -valid 8h \
      -namespace shop -out anna.kubeconfig`,
		Flags: joined([]cli.Flag{
			&cli.StringFlag{Name: "out", Usage: "`FILE` write the kubeconfig to this file, which only you can read; the file must not exist unless you pass -merge or -force"},
			&cli.BoolFlag{Name: "force", Usage: "overwrite an existing file; with -merge, only the entries that have the same names"},
			&cli.BoolFlag{Name: "merge", Usage: "add the cluster to $KUBECONFIG, ~/.kube/config or the file of -out, and keep the other entries"},
			&cli.StringFlag{Name: "admin", Usage: "`NAME` create the kubeconfig for this name in authorization.administrators"},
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
		return exit.Usage("`kinstall apply` installs only the components for the hosts' roles", "%s does not describe a Kubernetes cluster: no host has the role %q", inv.Path, "control-plane")
	}
	who, err := loginOf(c, inv)
	if err != nil {
		return err
	}
	path := c.String("out")
	if path != "" && !c.Bool("force") && !c.Bool("merge") {
		if _, err := os.Lstat(path); err == nil {
			return exit.Usage("add -merge to keep its other clusters, or -force to replace it", "%s already exists and was not overwritten", path)
		}
	}
	become, err := a.becomePassword(c)
	if err != nil {
		return err
	}
	config, err := a.backend.Kubeconfig(c.Context, inv, a.passphrase(c), who, func(p *plan.Plan) error {
		hosts, leave := a.connect(c, &pipeline.Prepared{Connect: a.backend.Connect(inv)}, become, nil)
		defer leave()
		return a.checkPKI(c.Context, p, hosts)
	})
	if err != nil {
		return err
	}
	if c.Bool("merge") {
		merged, err := kubeconfig.Merge(config, path, c.Bool("force"))
		if err != nil {
			return err
		}
		for _, entry := range merged.Replaced {
			a.printNotice("Replaced the " + render.Clean(entry) + ".")
		}
		return a.print("Merged. The context is " + merged.Context + "; select it with kubectl's --context, or `kubectl config use-context`.\n")
	}
	if path == "" {
		_, err := a.Out.Write(config)
		return err
	}
	return localfile.Replace(path, config, 0o600)
}

// userValidity is the default validity of a user's kubeconfig. It is short, because the certificate
// cannot be revoked.
const userValidity = 8 * time.Hour

// loginOf reads the kubeconfig's identity from the flags. It rejects names that start with
// "system:", because they could give a regular user administrator rights.
func loginOf(c *cli.Context, inv *inventory.Inventory) (pipeline.Login, error) {
	who := pipeline.Login{User: c.String("user"), Groups: list(c.StringSlice("group")), Validity: c.Duration("valid"), Namespace: c.String("namespace")}
	for _, name := range append([]string{who.User}, who.Groups...) {
		if strings.HasPrefix(name, "system:") {
			return who, exit.Usage("use -admin NAME for an administrator's kubeconfig", "kinstall kubeconfig: %q is reserved: Kubernetes uses all names that start with system:", name)
		}
		if strings.HasPrefix(name, resource.AdministratorPrefix) {
			return who, exit.Usage("use -admin NAME", "kinstall kubeconfig: %q is reserved for the inventory's administrators", name)
		}
		if strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
			return who, exit.Usage("", "kinstall kubeconfig: %q is not a valid name: it contains unprintable characters", name)
		}
	}
	if c.IsSet("admin") {
		if err := asAdministrator(c, inv, &who); err != nil {
			return who, err
		}
	}
	switch longest := inv.Cluster.CertValidity; {
	case who.User == "" && (c.IsSet("user") || len(who.Groups) > 0):
		return who, exit.Usage("name the user, as in -user anna -group developers", "kinstall kubeconfig: -user is missing or empty")
	case c.IsSet("valid") && (who.Validity <= 0 || who.Validity > longest):
		return who, exit.Usage("", "kinstall kubeconfig: -valid %s is not between 0 and the inventory's cert_validity, %s", who.Validity, longest)
	case who.Namespace != "" && len(validation.IsDNS1123Label(who.Namespace)) > 0:
		return who, exit.Usage("use only lowercase letters, digits and dashes", "kinstall kubeconfig: -namespace %q is not a valid namespace name", who.Namespace)
	case who.User != "" && who.Validity == 0:
		who.Validity = min(userValidity, longest)
	}
	return who, nil
}

// asAdministrator changes a login to that of the administrator whom the flag -admin names.
func asAdministrator(c *cli.Context, inv *inventory.Inventory, who *pipeline.Login) error {
	name := c.String("admin")
	switch {
	case c.IsSet("user") || c.IsSet("group"):
		return exit.Usage("", "kinstall kubeconfig: -admin can't be combined with -user or -group")
	case !slices.Contains(inv.Administrators(), name):
		return exit.Usage(fmt.Sprintf("add the name to authorization { administrators = […] }, and run `kinstall apply %s`", inv.Path), "kinstall kubeconfig: %q is not an administrator in %s", name, inv.Path)
	case who.Validity > resource.AdministratorValidity:
		return exit.Usage("", "kinstall kubeconfig: -valid %s is longer than an administrator's limit, %s", who.Validity, resource.AdministratorValidity)
	}
	who.User = resource.AdministratorPrefix + name
	if !c.IsSet("valid") {
		who.Validity = min(inv.Cluster.CertValidity, resource.AdministratorValidity)
	}
	return nil
}
