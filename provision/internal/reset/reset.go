// Package reset saves the original state of hosts, and restores it for `kinstall reset`.
package reset

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/packages"
	"github.com/kinstall/kinstall/provision/shell"
)

// Reset returns a host to its state before kinstall first changed it, using the saved original
// files and settings. The script is idempotent and deletes the saved originals last, so the next
// run can finish an interrupted reset.
func Reset(ctx context.Context, t *step.Task, r resource.Reset) (fact.Record, error) {
	originals, err := r.Originals(t.Facts)
	if err != nil {
		return fact.Record{}, err
	}
	uninstall := ""
	if r.Packages {
		uninstall = packages.For(&t.Facts.Host).Uninstall()
	}
	script := fleet.GuardScript(fact.OriginalsPath, t.Change.Evidence) + Script(originals, uninstall)
	if err := t.Machine.Write(ctx, fleet.Command(t.Label, fleet.ScriptHeader+script)); err != nil {
		return fact.Record{}, err
	}
	t.Machine.State.Load(fact.State{Version: fact.StateVersion}) // the script deleted the state file
	return fact.Record{}, nil
}

// Script returns a script that restores the given original files and settings, using the shell
// functions in Functions. The order of the commands ensures that nothing is removed while it
// is still needed. The string argument is the result of packages.Manager.Uninstall,
// or "" to keep the packages.
func Script(originals []fact.Original, uninstall string) string {
	var b strings.Builder
	b.WriteString(Functions)
	each := func(kind fact.OriginalKind, wanted func(fact.Original) bool, do string) {
		for _, o := range originals {
			if o.Kind == kind && wanted(o) {
				fmt.Fprintf(&b, "%s %s\n", do, shell.Join(o.Name, o.Value))
			}
		}
	}
	absent := fact.Original.Absent
	present := func(o fact.Original) bool { return !o.Absent() }
	// Stop the units that did not exist before kinstall. This includes the units of an interrupted
	// installation, which the state file does not list.
	each(fact.OriginalUnit, absent, "stop")
	b.WriteString("rules\n")
	each(fact.OriginalLink, absent, "unlink_interface")
	if uninstall != "" {
		var names []string
		for _, o := range originals {
			if o.Kind == fact.OriginalPackage && o.Absent() {
				names = append(names, o.Name)
			}
		}
		if len(names) > 0 {
			fmt.Fprintf(&b, "%suninstall %s\n", uninstall, shell.Join(names...))
		}
	}
	each(fact.OriginalFile, absent, "remove")
	each(fact.OriginalFile, present, "put_back")
	each(fact.OriginalDirectory, func(o fact.Original) bool { return o.Absent() || o.WasEmpty() }, "clear")
	each(fact.OriginalDirectory, present, "own")
	parents := slices.Clone(originals)
	slices.SortFunc(parents, func(a, b fact.Original) int { return strings.Compare(b.Name, a.Name) }) // children before their parents
	for _, o := range parents {
		if o.Absent() && (o.Kind == fact.OriginalParent || o.Kind == fact.OriginalDirectory) {
			fmt.Fprintf(&b, "rmdir -- %s 2>/dev/null || true\n", shell.Quote(o.Name))
		}
	}
	each(fact.OriginalSysctl, present, "parameter")
	each(fact.OriginalHostname, present, "name_host")
	each(fact.OriginalUser, absent, "remove_user")
	each(fact.OriginalGroup, absent, "remove_group")
	b.WriteString("systemctl daemon-reload\n")
	each(fact.OriginalSwap, func(o fact.Original) bool { return present(o) && o.Value != "" }, "swap_on")
	each(fact.OriginalUnit, present, "as_before")
	b.WriteString("rm -rf -- /run/kinstall-metrics /var/lib/kinstall\n")
	return b.String()
}

// Functions defines the shell functions that Script calls. Most of them restore one file,
// unit or setting: $1 is its name, and $2 is the value that was saved before kinstall changed it.
//
// The functions never delete the content of a directory while a file system is mounted below it,
// because that would delete the data in pod volumes.
var Functions = hostapply.RemoveChainsFunction + "chains=" + shell.Quote(hostapply.ClusterChains) + "\n" + functions

//go:embed functions.sh
var functions string
