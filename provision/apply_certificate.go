package provision

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

func applyCertificate(ctx context.Context, t *task, c resource.Certificate) (fact.Record, error) {
	if t.item.Change.Action == resource.Update { // only modes and owners
		own, keyOwn := c.Own(), c.KeyOwn()
		return t.item.Change.Record, t.machine.Script(ctx, t.label(), fmt.Sprintf(
			"chown -- %[1]s %[2]s\nchmod -- %04[3]o %[2]s\nchown -- %[4]s %[5]s\nchmod -- %04[6]o %[5]s\n",
			shell.Quote(own.Owner+":"+own.Group), shell.Quote(c.Path), own.Mode,
			shell.Quote(keyOwn.Owner+":"+keyOwn.Group), shell.Quote(c.KeyPath), keyOwn.Mode))
	}
	certificate, key, err := t.executor.Fleet.Authorities.Issue(ctx, c)
	if err != nil {
		return fact.Record{}, err
	}
	// Write the key first. A crash between the two writes then leaves a mismatched pair that the
	// next plan detects, because the host's state has no record of this certificate. It never
	// leaves a new certificate that looks complete.
	err = t.machine.WriteFiles(ctx, t.label(),
		fleet.FileWrite{Path: c.KeyPath, Content: key, Own: c.KeyOwn(), AnyBefore: true},
		fleet.FileWrite{Path: c.Path, Content: certificate, Own: c.Own(), Before: t.item.Change.Evidence})
	return c.KeyOwn().Record(map[string]string{c.Path: resource.SHA256(certificate), c.KeyPath: resource.SHA256(key)}), err
}
