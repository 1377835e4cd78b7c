package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/plan/inventory"
)

func (a *app) versionCommand() *cli.Command {
	return &cli.Command{
		Name:        "version",
		Usage:       "print the version and the supported Kubernetes versions",
		Description: "Print the version of kinstall and the Kubernetes versions that it supports.",
		UsageText:   "  kinstall version",
		Action:      func(*cli.Context) error { return a.print(versionText()) },
	}
}

func versionText() string {
	return fmt.Sprintf("kinstall %s (%s, %s/%s)\nKubernetes %s\n", buildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH,
		strings.Join(inventory.SupportedMinors(), ", "))
}

// buildVersion returns the version set by the linker. It falls back to the module version from `go
// install`, and then to the commit.
func buildVersion() string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "(unknown)"
	}
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) string {
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return "development version " + s.Value[:min(len(s.Value), 12)]
		}
	}
	return "development version"
}
