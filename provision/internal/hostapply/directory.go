package hostapply

import (
	"context"
	_ "embed"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/service"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// Directory creates a directory, or corrects its mode and owner.
func Directory(ctx context.Context, t *step.Task, d resource.Directory) (fact.Record, error) {
	own, dir := d.Own(), shell.Quote(d.Path)
	script := fmt.Sprintf("umask 022 # for parent directories\ninstall -d -m %04[2]o -o %[3]s -g %[4]s -- %[1]s\numask 077\nrelabel %[1]s\n", dir, own.Mode, shell.Quote(own.Owner), shell.Quote(own.Group))
	if d.Unit != "" {
		script = ChangeOwnerScript(d)
	}
	return t.Change.Record, t.Machine.Script(ctx, t.Label, script)
}

// ChangeOwnerScript returns a script that recursively makes a service's user the owner of the
// service's directory. If the service runs as another user, the script stops it first, because the
// service would keep creating files with the old owner. The top directory changes last, so its
// owner shows whether the change is complete.
//
// The script creates the user and group if they are missing. It does not create a user or group
// that is given as a number, because a number stands for an account that no longer exists.
func ChangeOwnerScript(d resource.Directory) string {
	own := d.Own()
	return shell.Set("dir", d.Path, "user", own.Owner, "group", own.Group, "unit", d.Unit) + changeOwnerScript + labelScript(d) +
		fmt.Sprintf("chown -- \"$user:$group\" \"$dir\"\nchmod -- %04o \"$dir\"\n", own.Mode)
}

// labelScript returns a script that sets the SELinux context of a data directory. The SELinux
// policy has labels only for the service's default directory, d.Like. For any other directory, the
// script tells SELinux to use the same labels as for d.Like.
func labelScript(d resource.Directory) string {
	if d.Like == "" || d.Like == d.Path {
		return "relabel -R \"$dir\"\n"
	}
	return service.AlikeScript(d.Path, d.Like) + "relabel -R \"$dir\"\n"
}

//go:embed change_owner.sh
var changeOwnerScript string
