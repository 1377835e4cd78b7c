package provision

import (
	"errors"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/hostapply"
)

func TestEtcdBackupStep(t *testing.T) {
	t.Parallel()
	member := newBackedUp(t, "")
	member.leads("8", 100)
	f := newFleet(t, fleet.Options{}, "shaolin")
	script := "PATH=" + member.dir + "/bin:$PATH\n" + f.hosts["shaolin"].read(t, member.dir+"/bin/backup.sh")
	f.step("shaolin", resource.EtcdBackup{Directory: member.dir + "/backups", Label: "members", Script: script})
	f.mustApply(t, f.survey(t))
	member.keeps("after the step", snapshotNames("41-before-members")...)

	member.leads("8", 501)
	_, err := f.executor().Apply(t.Context(), f.survey(t))
	if !errors.As(err, new(*hostapply.BackupError)) || !strings.Contains(err.Error(), "not enough disk space") {
		t.Errorf("with a full disk: %v", err)
	}
}
