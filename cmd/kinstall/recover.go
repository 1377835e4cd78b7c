package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/kinstall/kinstall/cmd/internal/exit"
	"github.com/kinstall/kinstall/cmd/internal/pipeline"
	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/render"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/localfile"
	"github.com/kinstall/kinstall/provision/pki"
)

func (a *app) recoverCommand() *cli.Command {
	return &cli.Command{
		Name: "recover", ArgsUsage: "[FILE]",
		Usage: "recover a lost or outdated pki/ and lock file from the cluster",
		Description: `
Recover pki/ and the lock file from the copy on the control-plane nodes. The
command writes only missing and outdated files, and moves replaced keys to a
subdirectory of pki/. An invalid lock file is kept under a new name. No host is
changed. If pki/ is newer than the copy, or unrelated to it, nothing is changed
and the exit code is 1.

A majority of the control plane must be reachable. CI jobs run recover before
each plan and apply, even the first; see docs/guides/teams.md. To restore the
cluster's data, use 'kinstall restore'.`,
		UsageText: `
  kinstall recover lab.hcl`,
		Flags:  joined([]cli.Flag{&cli.BoolFlag{Name: "replace", Usage: "take the cluster's copy even if its keys may be older or unrelated"}, trustFlag()}, becomeFlags(), secretFlags(), inventoryFlags()),
		Action: a.recoverDirectory,
	}
}

func (a *app) recoverDirectory(c *cli.Context) error {
	ctx := c.Context
	r, err := requestOf(c)
	if err != nil {
		return err
	}
	r.Lock = func() ([]byte, error) { return nil, fs.ErrNotExist } // a damaged lock file must not stop recovery
	l := a.read(r)
	if err := a.diagnose(c, l.Files, l.Diags); err != nil {
		return err
	}
	inv := l.Inventory
	if len(plan.ControlPlane(inv)) == 0 {
		return a.print("Nothing to recover: the inventory has no control-plane node and no etcd member.\n")
	}
	become, err := a.becomePassword(c)
	if err != nil {
		return err
	}
	secret := pipeline.AskOnce(a.passphrase(c))
	hosts, leave := a.connect(c, &pipeline.Prepared{Connect: a.backend.Connect(inv)}, become, nil)
	defer leave()
	observed, err := a.observePKI(ctx, inv, hosts)
	if err != nil {
		return err
	}
	record, holders := plan.PKIPlan(inv, nil).KeyRecord(observed)
	if len(holders) == 0 {
		if plan.PKIPlan(inv, nil).CheckPKI(observed) == nil {
			return a.print("Nothing to recover: the cluster is not installed yet.\n")
		}
		if err := pipeline.VerifyPKI(inv, secret, observed); err != nil {
			return err
		}
		return a.print(fmt.Sprintf("%s matches the cluster. The control-plane nodes have no copy of it; the next apply stores one.\n", inv.PKI.Dir))
	}
	host, files, err := readPKICopy(ctx, hosts, holders, record)
	if err != nil {
		return err
	}
	options, err := pipeline.PKIOptions(inv, secret)
	if err != nil {
		return err
	}
	if !c.Bool("replace") {
		if err := checkRecovery(ctx, inv, options, hosts, observed); err != nil {
			return err
		}
	}
	recovery, err := pki.Recover(inv.PKI.Dir, options, record, files)
	if err != nil {
		return err
	}
	var restored []string
	for _, name := range recovery.Restored {
		restored = append(restored, keyset.Describe(name))
	}
	if changed, err := a.recoverLock(r, inv, files[pki.CopyLockFile]); err != nil {
		return err
	} else if changed {
		restored = append(restored, inventory.LockPath(inv.Path))
	}
	if err := a.print(recoveredText(host, restored, recovery.Replaced)); err != nil {
		return err
	}
	if err := pipeline.VerifyPKI(inv, secret, observed); err != nil {
		return err
	}
	return a.print(fmt.Sprintf("%s and the lock file are up to date.\n", inv.PKI.Dir))
}

// checkRecovery refuses to recover from a copy that may be older than pki/ or the other hosts.
func checkRecovery(ctx context.Context, inv *inventory.Inventory, options pki.Options, hosts pipeline.Fleet, observed plan.Observed) error {
	local, err := pki.OpenDamaged(inv.PKI.Dir, options)
	if err != nil {
		return err
	}
	p := plan.PKIPlan(inv, local)
	return cmp.Or(pipeline.PKIError(p.CheckRecovery(withWitnesses(ctx, hosts, observed))), ctx.Err())
}

func recoveredText(host string, restored []string, replaced string) string {
	if len(restored) == 0 {
		return ""
	}
	text := fmt.Sprintf("Recovered from the copy on %s:\n", host)
	for _, what := range restored {
		text += "  " + render.Clean(what) + "\n"
	}
	if replaced != "" {
		text += fmt.Sprintf("The previous files are in %s.\n", replaced)
	}
	return text
}

// readPKICopy downloads and decrypts a control-plane node's copy of the pki directory. It tries the
// given hosts in order, and skips a copy whose generation number differs from want.Generation. It
// returns the name of the host and the files in its copy.
func readPKICopy(ctx context.Context, hosts pipeline.Fleet, holders []string, want keyset.Record) (string, map[string][]byte, error) {
	var failures []error
	for _, host := range holders {
		content, key, err := hosts.ReadPKICopy(ctx, host)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		record, files, err := pki.OpenCopy(content, key)
		if err == nil && record.Generation != want.Generation {
			err = errors.New("was just changed by an apply")
		}
		if err == nil {
			return host, files, nil
		}
		failures = append(failures, fmt.Errorf("%s: %s %w", host, resource.PKICopyPath, err))
	}
	return "", nil, &exit.Error{Code: exit.Failure, Err: errors.Join(failures...),
		Advice: "run the command again. To repair a damaged copy, run apply with an up-to-date pki/. You can also extract pki/ from a backup: kinstall restore -unpack DIR BACKUP"}
}

// recoverLock merges the cluster's lock file into the local lock file. It reports whether the local
// file changed. A local file that is invalid or unreadable can't be merged, and is renamed first.
func (a *app) recoverLock(r request, inv *inventory.Inventory, content []byte) (bool, error) {
	r.Lock = func() ([]byte, error) { return content, nil }
	fromCluster := a.read(r)
	if fromCluster.Diags.HasErrors() {
		return false, fmt.Errorf("the lock file in %s is not valid: %w", resource.PKICopyPath, fromCluster.Diags)
	}
	r.Lock = nil
	var local inventory.Lock
	path := inventory.LockPath(inv.Path)
	if l := a.read(r); !l.Diags.HasErrors() {
		local = *l.Lock
	} else if err := a.moveLockAside(path); err != nil {
		return false, err
	}
	merged := inventory.FormatLock(mergeLocks(inv, *fromCluster.Lock, local))
	if present, err := inventory.ReadFile(path); err == nil && bytes.Equal(present, merged) {
		return false, nil
	}
	return true, localfile.Replace(path, merged, 0o644)
}

// moveLockAside renames an invalid lock file and prints the new name. The file may have the only
// copy of digests that the user has reviewed.
func (a *app) moveLockAside(path string) error {
	// The empty file reserves a unique name, so that the rename never replaces an earlier file.
	aside, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".replaced-"+a.Now().UTC().Format("20060102T150405Z")+"-")
	if err == nil {
		aside.Close()
		if err = os.Rename(path, aside.Name()); err != nil {
			os.Remove(aside.Name())
		}
	}
	if err != nil {
		return exit.Usage("fix or move the file, then run the command again", "%s is not a valid lock file, and can't be renamed: %v", path, err)
	}
	return a.print(fmt.Sprintf("%s is not a valid lock file, and was moved to %s. Compare that file with the recovered lock file, then delete it.\n", path, filepath.Clean(aside.Name())))
}

// mergeLocks merges the cluster's copy of the lock file with the local lock file. It keeps a local
// entry only if the inventory still needs the entry. If both files have an entry for a subnet or a
// step, the cluster's entry wins. If both have a digest for an artifact, the local digest wins,
// because the user may have reviewed it and a compromised host could supply a false digest.
func mergeLocks(inv *inventory.Inventory, cluster, local inventory.Lock) inventory.Lock {
	merged := inventory.Lock{
		Subnets: mergeSubnets(inv, cluster.Subnets, local.Subnets), SubnetsV6: mergeSubnets(inv, cluster.SubnetsV6, local.SubnetsV6),
		Artifacts: map[string]string{}, Steps: map[string][]string{}, GracefulShutdown: cluster.GracefulShutdown,
		Issuers: cluster.Issuers,
	}
	maps.Copy(merged.Artifacts, cluster.Artifacts)
	for _, r := range plan.Releases(inv) {
		if digest := local.Artifacts[r.Location]; digest != "" && r.Pinned() && inv.Artifacts.SHA256[r.PinName()] == "" {
			merged.Artifacts[r.Location] = digest
		}
	}
	for _, s := range inv.Steps {
		if hosts, ok := local.Steps[s.Name]; ok {
			merged.Steps[s.Name] = hosts
		}
	}
	maps.Copy(merged.Steps, cluster.Steps)
	return merged
}

func mergeSubnets(inv *inventory.Inventory, cluster, local map[string]netip.Prefix) map[string]netip.Prefix {
	merged := map[string]netip.Prefix{}
	maps.Copy(merged, cluster)
	taken := slices.Collect(maps.Values(cluster))
	for _, h := range inv.Hosts {
		if subnet, ok := local[h.Name]; ok && !cluster[h.Name].IsValid() && !slices.ContainsFunc(taken, subnet.Overlaps) {
			merged[h.Name] = subnet
		}
	}
	return merged
}
