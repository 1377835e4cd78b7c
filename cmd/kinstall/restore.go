package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/internal/english"
	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision"
	"github.com/kinstall/kinstall/provision/archive"
)

func (a *app) restoreCommand() *cli.Command {
	return &cli.Command{
		Name: "restore", ArgsUsage: "[FILE] [BACKUP]",
		Usage: "restore the cluster from a backup",
		Description: `
Replace all data in etcd with the data of a backup. BACKUP is a file from
'kinstall backup', or a snapshot from an etcd member. kinstall checks the
backup's encryption keys, CAs and versions, shows the plan, and asks for the
cluster's name. The hosts keep their current CAs and keys.

Like apply, restore installs missing components, so the hosts can be new
machines. The etcd members stop together, after all of them have received the
restored data. Each member keeps its previous data, and -undo restores that
data. If a restore is interrupted, run it again.

If etcd has lost its quorum, or most members have new addresses, use -from.`,
		UsageText: `
  kinstall restore lab.hcl wuxia-20270102T030405Z.backup
  kinstall restore lab.hcl etcd-20270102T030405Z-r51234.db
  kinstall restore lab.hcl -undo
  kinstall restore lab.hcl -from shaolin             after a loss of quorum
  kinstall restore lab.hcl -from shaolin,wudang,emei after a change of addresses
  kinstall restore lab.hcl wuxia-20270102T030405Z.backup -out restore.plan
                                 preview with kinstall show, kinstall explain
  kinstall restore -unpack restored wuxia-20270102T030405Z.backup
                                 extract the inventory and pki/ from a backup`,
		Flags: joined([]cli.Flag{
			&cli.StringFlag{Name: "from", Usage: "`HOST` back up the etcd member on this host, and restore that backup; with a list (a,b,c), use the member with the latest data"},
			&cli.BoolFlag{Name: "undo", Usage: "undo the last restore: back up etcd's data from before that restore, and restore that backup"},
			&cli.BoolFlag{Name: "allow-other-cluster", Usage: "accept a backup that shares no CA with this cluster"},
			&cli.StringFlag{Name: "unpack", Usage: "`DIR` only extract the files of a backup into this new directory"},
			&cli.StringFlag{Name: "out", Usage: "`FILE` only save the plan, for kinstall show and kinstall explain"},
			&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask for confirmation"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the plan; -from and -undo still save their backup on your workstation"},
			&cli.BoolFlag{Name: "renewals-only", Hidden: true}, // earlier versions accept it
			allowRevertFlag(), stepTimeoutFlag(),
		}, archiveFlags(), without(hostFlags(), "limit", "forget", "reset", "accept-outage", "renewals-only", "renew-now"), secretFlags(), outputFlags(), inventoryFlags()),
		Action: a.restore,
	}
}

// The function "without" returns the flags, except those with the given names.
func without(flags []cli.Flag, names ...string) []cli.Flag {
	var rest []cli.Flag
	for _, f := range flags {
		if !slices.Contains(names, f.Names()[0]) {
			rest = append(rest, f)
		}
	}
	return rest
}

func (a *app) restore(c *cli.Context) error {
	args, from, undo := c.Args().Slice(), c.String("from"), c.Bool("undo")
	if from != "" && undo {
		return exit.Usage("omit -from: -undo queries all members and uses the one with the latest data", "kinstall restore: -undo and -from can't be used together")
	}
	fromHosts := from != "" || undo
	if dir := c.String("unpack"); dir != "" {
		if len(args) != 1 || fromHosts || c.Bool("dry-run") {
			return exit.Usage("for example: kinstall restore -unpack DIR BACKUP", "kinstall restore: -unpack takes one backup")
		}
		return a.unpack(c, args[0], dir)
	}
	if wanted := 2; len(args) != wanted && !fromHosts || len(args) != wanted-1 && fromHosts {
		return exit.Usage("for example: kinstall restore lab.hcl wuxia.backup. With -from HOST or -undo, omit the backup", "kinstall restore: expected an inventory and a backup")
	}
	out := c.String("out")
	if err := checkOut(c, out); err != nil {
		return err
	}
	preview := out != "" || c.Bool("dry-run")
	if !c.Bool("yes") && !preview && !a.InTerminal {
		return exit.Usage("add -yes to restore without confirmation, or -dry-run to review the plan first", "kinstall restore: there is no terminal for the confirmation prompt")
	}
	r, err := requestFor(c, args[0])
	if err != nil {
		return err
	}
	// Report inventory errors before prompting for a passphrase.
	if l := a.read(r); l.Diags.HasErrors() {
		return a.diagnoseFor(c, l.Files, l.Diags)
	}
	var backup *archive.Archive
	if fromHosts {
		backup, err = a.backupOf(c, from)
	} else {
		backup, err = archive.Open(args[1], func() (string, error) { return a.knownArchivePassphrase(c) })
	}
	if err != nil {
		return err
	}
	r.Restores, r.snapshots = backup.Path, backup.Snapshot
	r.adapt = func(compiled *pipeline.Prepared, p *plan.Plan) (*plan.Plan, error) {
		snapshot, err := a.snapshotOf(c, backup, compiled.Keys)
		return p.Restore(snapshot), err
	}
	description := "kinstall restore"
	if preview {
		description = "" // a.survey locks the hosts only if it gets a description
	}
	s, err := a.survey(c, r, description)
	if err != nil {
		return err
	}
	defer s.close()
	inv := s.Delta.Plan.Inventory
	if backup.Cluster != "" && backup.Cluster != inv.Cluster.Name {
		return exit.Usage("restore it with that cluster's inventory", "%s is a backup of the cluster %q, and %s describes %q", backup.Path, backup.Cluster, r.File, inv.Cluster.Name)
	}
	if err := checkCAsExist(s.Delta, backup); err != nil {
		return err
	}
	format, err := formatOf(c)
	if err != nil {
		return err
	}
	if out != "" {
		if err := a.savePlan(out, r, s); err != nil {
			return err
		}
	}
	if err := a.printPlan(c, format, render.NewDocument(s.Delta)); err != nil {
		return err
	}
	if err := blockingError(nil, s.Delta); err != nil {
		return err
	}
	fmt.Fprint(a.Out, "\n"+a.dataLossText(inv, backup))
	if out != "" {
		a.printNotice(fmt.Sprintf("Saved as %s, nothing was changed. To view the plan: kinstall show %[1]s; to view a step's commands: kinstall explain %[1]s HOST/KIND:NAME", out))
	}
	if preview {
		return nil
	}
	if err := a.authorize(c, s.Delta, c.Bool("yes"), fmt.Sprintf("\nType the cluster's name, %s, to continue: ", inv.Cluster.Name), inv.Cluster.Name); err != nil {
		return err
	}
	report, err := a.executePlan(c, s)
	if err != nil && report != nil && slices.ContainsFunc(report.Results, endsRestore) {
		a.resumeCommand = "kinstall apply " + r.File
		fmt.Fprintln(a.Err, "The data is restored; do not repeat the restore. An add-on whose steps did not finish still has the backup's objects and access rules.")
	}
	unfinished := err != nil && report != nil && slices.ContainsFunc(report.Results, replacesData) && !slices.ContainsFunc(report.Results, endsRestore)
	err = a.reportResult(c, r.File, nil, s.Delta, report, err)
	if unfinished {
		fmt.Fprintf(a.Err, "Until the restore has finished, administrators and tokens that were removed since the backup may have access.\nTo return to the previous data instead, run: kinstall restore %s -undo\n", r.File)
	}
	return err
}

func replacesData(r provision.Result) bool {
	return r.Item.Step.ID().Kind() == resource.KindEtcdRestore && r.Kind == provision.Finished
}

func endsRestore(r provision.Result) bool {
	_, last := r.Item.Step.Resource.(resource.RestoredObjects)
	return last && r.Kind == provision.Finished
}

// backupOf writes a backup file from the etcd member on the given host, and opens the file for the
// restore. If host is empty, the file contains the data from before the last restore. The data is
// saved to a file because the restore replaces the member's data: an interrupted restore can then
// resume from the file.
func (a *app) backupOf(c *cli.Context, host string) (*archive.Archive, error) {
	path, secret, err := a.backup(c, host, "")
	if err != nil {
		return nil, err
	}
	whose := "The latest data of " + host
	if host == "" {
		whose = "The data from before the last restore"
	}
	a.resumeCommand = fmt.Sprintf("kinstall restore %s %s", c.Args().First(), path)
	fmt.Fprintf(a.Err, "%s is saved in %s. If the restore is interrupted, resume it with: %s\n", whose, path, a.resumeCommand)
	return archive.Open(path, func() (string, error) { return secret, nil })
}

// knownArchivePassphrase returns the passphrase of an existing backup.
func (a *app) knownArchivePassphrase(c *cli.Context) (string, error) {
	if file := c.String("archive-passphrase-file"); file != "" {
		return secretFrom("-archive-passphrase-file", file)
	}
	if a.Password == nil {
		return "", exit.Usage("use -archive-passphrase-file FILE", "kinstall %s: the backup is encrypted with a passphrase, but there is no terminal for the prompt", c.Command.Name)
	}
	return a.Password("Passphrase of the backup: ")
}

// checkCAsExist refuses a restore that would create new CAs or keys. The nodes, tokens and Secrets
// in the backup depend on the original CAs and keys.
func checkCAsExist(d *plan.Delta, backup *archive.Archive) error {
	for _, item := range d.Items {
		if ca, ok := item.Step.Resource.(resource.Authority); ok && item.Change.Action == resource.Create {
			return exit.Usage(fmt.Sprintf("extract the CAs from a kinstall backup: kinstall restore -unpack DIR %s", filepath.Base(backup.Path)),
				"%s does not contain %s, which the cluster's data depends on", d.Plan.Inventory.PKI.Dir, keyset.Describe(ca.Name))
		}
	}
	return nil
}

// dataLossText describes the data loss and the outage that a restore causes.
func (a *app) dataLossText(inv *inventory.Inventory, backup *archive.Archive) string {
	age := "The backup's age is unknown."
	if !backup.Taken.IsZero() {
		age = fmt.Sprintf("It was taken %s ago.", formatAge(a.Now().Sub(backup.Taken)))
	}
	var members []string
	for _, h := range inv.With(inventory.RoleEtcd) {
		members = append(members, h.Name)
	}
	return fmt.Sprintf("All data of the cluster %s will be replaced with %s. %s\nData written since then will be lost. etcd will stop on %s, and the API will be unavailable. Each member keeps a copy of its current data.\n",
		inv.Cluster.Name, backup.Path, age, strings.Join(members, ", "))
}

// unpack writes the files of a backup into a new directory.
func (a *app) unpack(c *cli.Context, path, dir string) error {
	backup, err := archive.Open(path, func() (string, error) { return a.knownArchivePassphrase(c) })
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); errors.Is(err, os.ErrExist) {
		return exit.Usage("choose another directory", "%s already exists and was not overwritten", dir)
	} else if err != nil {
		return err
	}
	if err := backup.Unpack(dir); err != nil {
		return err
	}
	return a.print(fmt.Sprintf("The inventory and pki/ are in %s.\nThese CAs and keys are as old as the backup. If you have a newer pki/, restore with that one.\n", filepath.Join(dir, "inventory")))
}

// snapshotOf reads a backup and returns the information that is needed to plan its restore, such as
// its digest, size and etcd revision.
func (a *app) snapshotOf(c *cli.Context, b *archive.Archive, keys archive.Keys) (resource.Snapshot, error) {
	defer a.Status("Checking the backup …")()
	contents, err := b.Contents(keys)
	s := resource.Snapshot{SHA256: b.SHA256, Size: b.Size, Revision: b.Revision, Seen: b.Seen, Path: b.Path, Contents: contents, AllowOtherCluster: c.Bool("allow-other-cluster")}
	if !b.Taken.IsZero() {
		s.Taken = b.Taken.UTC().Format("2006-01-02 15:04 UTC")
	}
	return s, err
}

// formatAge formats an age in seconds, minutes, hours or days.
func formatAge(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return english.Count(int(d.Seconds()), "second")
	case d < 2*time.Hour:
		return fmt.Sprintf("%d minutes", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d hours", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}
