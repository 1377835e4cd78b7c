// Package rollback backs up the files that a rolling update replaces on a host, and restores them
// if the updated service fails its health check.
package rollback

import (
	"context"
	_ "embed"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/shell"
)

// BackupPath is the directory where a host keeps the files that rolling updates replaced. The
// backup of /etc/x is BackupPath/etc/x. Only the last known good version of each file is kept.
const BackupPath = "/var/lib/kinstall/backup"

// Backup backs up the files that a rolling update will replace, with their owner, mode and
// times. If any file has changed since the plan, it returns ErrStale and changes nothing.
func Backup(ctx context.Context, m *fleet.Machine, files []plan.KeptFile) error {
	if len(files) == 0 {
		return nil
	}
	var b strings.Builder
	b.WriteString(fleet.ScriptHeader)
	for _, file := range files {
		// Don't check whether a binary has changed since the plan, because hashing it is slow. The
		// plan did not hash binaries either; it used their recorded digests.
		if !isBinary(file) {
			b.WriteString(fleet.GuardScript(file.Path, file.Found))
		}
	}
	for _, file := range files {
		b.WriteString(backupScript(file))
	}
	return m.Write(ctx, fleet.Command("back up the files to be replaced", b.String()))
}

// Restore restores the files that Backup saved before a rolling update. The two string arguments
// are shell scripts: the first runs before the files are restored, and the second runs afterwards.
func Restore(ctx context.Context, m *fleet.Machine, files []plan.KeptFile, first, then string) error {
	var b strings.Builder
	b.WriteString(first)
	for _, file := range files {
		b.WriteString(restoreScript(file))
	}
	return m.Script(ctx, "restore "+Paths(files), b.String()+then)
}

// RemoveSecretBackups removes the backups of secret files once they are no longer needed.
func RemoveSecretBackups(ctx context.Context, m *fleet.Machine, files []plan.KeptFile) error {
	var secrets []string
	for _, file := range files {
		if file.Secret {
			secrets = append(secrets, BackupPath+file.Path)
		}
	}
	if len(secrets) == 0 {
		return nil
	}
	return m.Script(ctx, "remove the copies of previous keys", "rm -f -- "+shell.Join(secrets...)+"\n")
}

// isBinary reports whether a file was installed from a downloaded artifact, such as the kubelet
// binary. These files are large, and kinstall never modifies them in place: it replaces them by a
// rename.
func isBinary(file plan.KeptFile) bool {
	return file.Step.Kind() == resource.KindArtifact
}

// Paths lists the files for an error message.
func Paths(files []plan.KeptFile) string {
	if len(files) == 0 { // the service was restarted without changing any file
		return "the previous state"
	}
	var paths []string
	for _, file := range files {
		paths = append(paths, file.Path)
	}
	slices.Sort(paths)
	const most = 4
	if n := len(paths); n > most {
		return fmt.Sprintf("%s and %d more", strings.Join(paths[:most], ", "), n-most)
	}
	return strings.Join(paths, ", ")
}

// backupScript returns a script that backs up one file. If the existing backup is the last version
// that passed a health check, the script keeps that backup. The current file may be broken in that
// case, because it may come from a run that ended before its health check.
func backupScript(file plan.KeptFile) string {
	copied := BackupPath + file.Path
	how := "cp -fp -- " + shell.Quote(file.Path) + ` "$copied.new"`
	if isBinary(file) {
		// Back up a binary as a hard link, which needs no disk space. Fall back to a copy, because
		// a hard link works only within one file system.
		how = "rm -f -- \"$copied.new\"; ln -- " + shell.Quote(file.Path) + ` "$copied.new" 2>/dev/null || ` + how
	}
	return fmt.Sprintf(`copied=%[1]s kept=
if [ -e "$copied" ]; then kept=$(sha256sum < "$copied"); kept=${kept%%%% *}; fi
if [ -e %[2]s ] && { [ -z "$kept" ] || [ "$kept" != %[3]s ]; }; then
	mkdir -p -m 0700 -- %[4]s
	mkdir -p -- %[5]s
	%[6]s
	sync -d -- "$copied.new"
	mv -fT -- "$copied.new" "$copied"
fi
`, shell.Quote(copied), shell.Quote(file.Path), shell.Quote(file.Served), shell.Quote(BackupPath), shell.Quote(path.Dir(copied)), how)
}

// restoreScript returns a script that restores one file from its backup. The backup must be the
// last version that passed a health check, or the version from before the rolling update. If the
// file did not exist before the update, the script deletes it.
func restoreScript(file plan.KeptFile) string {
	return shell.Set("copied", BackupPath+file.Path, "served", file.Served, "replaced", file.Found,
		"staging", fleet.StagingDirectory(file.Path), "target", file.Path, "parent", path.Dir(file.Path)) + restoreFileScript
}

// RestartScripts returns the two scripts that restart a service during a rollback. One runs before
// the service's files are restored, and the other runs afterwards. Both are empty if the item is a
// certificate, because the server reloads its certificate automatically.
func RestartScripts(item plan.Item) (first, then string) {
	if pod, ok := item.Step.Resource.(resource.StaticPod); ok {
		return service.FindOldPodScript(pod, ""), service.ReplacePodScript(pod)
	}
	u, ok := item.Step.Resource.(resource.Unit)
	if !ok {
		return "", ""
	}
	verb := "restart"
	// After a rollback, the API server does not restart. A reload would therefore leave its connections
	// with the etcd proxy's old process, which checks no members.
	if item.Change.Action == resource.Reload && !isEtcdProxy(item.Step) {
		verb = "reload-or-restart"
	}
	script := service.StopControlPlaneScript(item.Step, "") + service.RestartScript(u.Name, verb, u.Docker == nil, service.DaemonReload)
	if u.Docker != nil {
		script += service.StartContainers
	}
	return "", script
}

func isEtcdProxy(s *plan.Step) bool {
	return slices.ContainsFunc(s.Rollout.After, func(c resource.Check) bool { return c.Kind == resource.CheckEtcdProxy })
}

//go:embed restore.sh
var restoreFileScript string
