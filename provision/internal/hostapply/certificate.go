package hostapply

import (
	"context"
	"fmt"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// Certificate issues a certificate, and writes the certificate and its key to the host. If only the
// modes or owners of the existing files are wrong, it corrects them and issues nothing.
func Certificate(ctx context.Context, t *step.Task, c resource.Certificate) (fact.Record, error) {
	if t.Change.Action == resource.Update { // Update means that only the modes or owners differ
		own, keyOwn := c.Own(), c.KeyOwn()
		return t.Change.Record, t.Machine.Script(ctx, t.Label, fmt.Sprintf(
			"chown -- %[1]s %[2]s\nchmod -- %04[3]o %[2]s\nchown -- %[4]s %[5]s\nchmod -- %04[6]o %[5]s\n",
			shell.Quote(own.Owner+":"+own.Group), shell.Quote(c.Path), own.Mode,
			shell.Quote(keyOwn.Owner+":"+keyOwn.Group), shell.Quote(c.KeyPath), keyOwn.Mode))
	}
	certificate, key, err := t.Authorities.Issue(ctx, c)
	if err != nil {
		return fact.Record{}, err
	}
	// Write the key first. A crash between the two writes then leaves a key that does not match the
	// certificate. The next plan detects this, because the host's state has no record of the new
	// certificate. In the opposite order, a crash could leave a new certificate that looks
	// complete.
	err = t.Machine.WriteFiles(ctx, t.Label,
		fleet.FileWrite{Path: c.KeyPath, Content: key, Own: c.KeyOwn(), AnyBefore: true},
		fleet.FileWrite{Path: c.Path, Content: certificate, Own: c.Own(), Before: t.Change.Evidence})
	record := c.KeyOwn().Record(map[string]string{c.Path: resource.SHA256(certificate), c.KeyPath: resource.SHA256(key)})
	if issued, err := resource.ParseCertificate(certificate); err == nil {
		record.Content = resource.PublicKeyDigest(issued)
	}
	return record, err
}
