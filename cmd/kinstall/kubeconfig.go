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
		Usage: "print a kubeconfig: an administrator's, or a user's",
		Description: `
Print a kubeconfig for an administrator of the cluster, with a new certificate
and key in it: keep it to yourself. It points to the cluster's endpoint and is
signed by the CA in pki/. kinstall first checks over SSH that pki/ is current.
If no control-plane node answers, it warns and continues.

With -user, the kubeconfig has only the permissions that RBAC grants to this
user and its groups (docs/guides/authentication.md). It can't be revoked, and
expires after -valid.`,
		UsageText: `
  kinstall kubeconfig lab.hcl -out kubeconfig
  kubectl --kubeconfig kubeconfig get nodes

  # without leaving a file behind
  kubectl --kubeconfig <(kinstall kubeconfig lab.hcl) get nodes

  # for a developer, who may change what is in one namespace
  kubectl create rolebinding developers -n shop --clusterrole=edit \
      --group=developers
  kinstall kubeconfig lab.hcl -user anna -group developers -valid 8h \
      -namespace shop -out anna.kubeconfig`,
		Flags: joined([]cli.Flag{
			&cli.StringFlag{Name: "out", Usage: "`FILE` write it to a file, readable by you alone; one that is there is left alone"},
			&cli.BoolFlag{Name: "force", Usage: "replace the file"},
			&cli.StringFlag{Name: "user", Usage: "`NAME` for this user, who is no administrator"},
			&cli.StringSliceFlag{Name: "group", Usage: "`GROUP,…` that the user is in"},
			&cli.DurationFlag{Name: "valid", Usage: "`DURATION` how long it is good for (default 8h0m0s with -user, else cert_validity)"},
			&cli.StringFlag{Name: "namespace", Usage: "`NAME` the one that kubectl works in unless told otherwise"},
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
		return usageError("`kinstall apply` installs what its hosts have the roles for", "%s describes no Kubernetes cluster: no host has the role %q", inv.Path, inventory.RoleMaster)
	}
	who, err := loginOf(c, inv)
	if err != nil {
		return err
	}
	path := c.String("out")
	if path != "" && !c.Bool("force") {
		if _, err := os.Lstat(path); err == nil {
			return usageError("add -force to replace it", "%s is already there and was left as it is", path)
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
			return who, usageError("without -user, the kubeconfig is an administrator's", "kinstall kubeconfig: %q is a name of Kubernetes' own, as all that begin with system:", name)
		}
		if strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
			return who, usageError("", "kinstall kubeconfig: %q is no name", name)
		}
	}
	switch longest := inv.Cluster.CertValidity; {
	case who.user == "" && (c.IsSet("user") || len(who.groups) > 0):
		return who, usageError("name the user, as in -user anna -group developers", "kinstall kubeconfig: whose groups are they? -user is missing")
	case c.IsSet("valid") && (who.validity <= 0 || who.validity > longest):
		return who, usageError("", "kinstall kubeconfig: -valid %s is not between 0 and the inventory's cert_validity, %s", who.validity, longest)
	case who.namespace != "" && len(validation.IsDNS1123Label(who.namespace)) > 0:
		return who, usageError("it has lower-case letters, digits and dashes", "kinstall kubeconfig: -namespace %q is not the name of a namespace", who.namespace)
	case who.user != "" && who.validity == 0:
		who.validity = min(userValidity, longest)
	}
	return who, nil
}
