package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/e2e/components"
)

// newBuilder returns a builder for the default component versions that logs to standard error.
func newBuilder(c *cli.Context) *components.Builder {
	return &components.Builder{Versions: components.Default(), Log: func(format string, args ...any) {
		fmt.Fprintf(c.App.ErrWriter, format+"\n", args...)
	}}
}

func componentsCommand() *cli.Command {
	return &cli.Command{
		Name: "components", Usage: "build the cluster components into a local mirror",
		UsageText: "lab components [-flannel] [-kubernetes VERSION] [-programs DIR]",
		Description: `Builds Kubernetes, etcd, containerd, the CNI plugins and CoreDNS from their Go
modules, and takes runc and the toolbox from Debian packages. The mirror is a
directory with the layout of the official download locations. An inventory uses
it with artifacts { source = … }. The first run takes 10 to 20 minutes. Later
runs build only the components that have changed.`,
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "flannel", Usage: "also build flannel (requires gcc)"},
			&cli.StringFlag{Name: "kubernetes", Usage: "also build this `VERSION` of Kubernetes, for upgrade tests (such as " + components.PreviousKubernetes + ")"},
			&cli.StringFlag{Name: "programs", Usage: "copy the binaries etcd, kube-apiserver and coredns to `DIR`, for tests that need no machine"},
		},
		Action: func(c *cli.Context) error {
			if c.NArg() != 0 {
				return errors.New("components: takes no arguments")
			}
			builder := newBuilder(c)
			mirror, err := builder.Build(c.Context)
			if dir := c.String("programs"); err == nil && dir != "" {
				err = mirror.ExtractPrograms(dir)
			}
			if err == nil && c.Bool("flannel") {
				_, err = builder.BuildFlannel(c.Context)
			}
			if version := c.String("kubernetes"); err == nil && version != "" {
				_, err = builder.BuildKubernetes(c.Context, version)
			}
			return err
		},
	}
}

func kubectlCommand() *cli.Command {
	return &cli.Command{
		Name: "kubectl", Usage: "run kubectl against the lab's cluster", ArgsUsage: "ARGUMENTS…",
		UsageText: "lab kubectl ARGUMENTS…\n\n   lab kubectl get pods -A -o wide",
		Description: `Runs the mirror's kubectl with admin.conf in the lab's workstation directory.
"make lab" creates that file with kinstall kubeconfig -out …/admin.conf.`,
		SkipFlagParsing: true,
		Action: func(c *cli.Context) error {
			l, err := open(c)
			if err != nil {
				return err
			}
			kubectl := filepath.Join(l.MirrorDir(), "dl.k8s.io/release/v"+components.Default().Kubernetes+"/bin/linux/amd64/kubectl")
			if _, err := os.Stat(kubectl); err != nil {
				return fmt.Errorf("no kubectl in the mirror; run lab components first: %w", err)
			}
			return replaceProcess(l.Exec(c.Context, append([]string{kubectl, "--kubeconfig", filepath.Join(l.OperatorDir(), "admin.conf")}, c.Args().Slice()...)...))
		},
	}
}
