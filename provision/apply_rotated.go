package provision

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

// currentPair ends the name of the link to a kubelet's certificate and key; the
// files that it leads to differ in what stands instead of "current".
const currentPair = "current.pem"

// firstPair is the file beside the link that kinstall writes; kubelets name theirs
// by the time.
func firstPair(link string) string { return strings.TrimSuffix(link, currentPair) + "first.pem" }

// applyRotatedCertificate brings the first certificate, or another one when the
// kubelet failed to renew its own.
func applyRotatedCertificate(ctx context.Context, t *task, c resource.RotatedCertificate) (fact.Record, error) {
	link, file := c.Wanted.Path, firstPair(c.Wanted.Path)
	write := fleet.FileWrite{Label: t.label(), Path: file, Own: resource.Ownership{Owner: "root", Group: "root", Mode: 0o600}, AnyBefore: true, Then: leadTo(link, file)}
	change, restart := t.item.Change, ""
	if len(change.Reasons) > 0 { // else it has never run, or takes its turn
		restart = fmt.Sprintf("if systemctl is-active --quiet -- %[1]s; then systemctl restart -- %[1]s; fi\n", shell.Quote(c.Unit))
	}
	if change.Action == resource.Create && change.Evidence != "" {
		return change.Record, t.machine.Write(ctx, fleet.Command(write.Label, fleet.ScriptHeader+takeOver(write, c.Takes, change.Evidence)))
	}
	switch {
	case c.Requested && change.Action == resource.Deferred: // the kubelet asks when it runs, after its turn
		return change.Record, nil
	case c.Requested:
		return change.Record, t.machine.Script(ctx, t.label(), "rm -f -- "+shell.Quote(c.Wanted.Path)+"\n"+restart)
	}
	if c.Join != nil {
		return change.Record, letJoin(ctx, t, c, restart)
	}
	write.Then += restart
	certificate, key, err := t.executor.Fleet.Authorities.Issue(ctx, c.Wanted)
	if err != nil {
		return fact.Record{}, err
	}
	write.Content = append(certificate, key...)
	return change.Record, t.machine.WriteFile(ctx, write)
}

// takeOver is a script that makes the pair of the certificate and key that the
// node has already: the key does not leave the host.
func takeOver(write fleet.FileWrite, taken resource.Pair, evidence string) string {
	return fleet.GuardScript(taken.Path, evidence) + fmt.Sprintf("temporary %[1]s; tmp=$made\ncat -- %[2]s > \"$tmp\"\nsync -- \"$tmp\"; mv -fT -- \"$tmp\" %[3]s; relabel %[3]s\ntmp=\n",
		shell.Quote(fleet.StagingDirectory(write.Path)), shell.Join(taken.Path, taken.KeyPath), shell.Quote(write.Path)) + write.Then
}

// leadTo sets a link anew, at once.
func leadTo(link, file string) string {
	return fmt.Sprintf("ln -sfn -- %[1]s %[2]s\nmv -fT -- %[2]s %[3]s\nrelabel %[3]s\nsync -- %[4]s\n",
		shell.Quote(file), shell.Quote(link+".kinstall"), shell.Quote(link), shell.Quote(path.Dir(link)))
}

// removeRotatedCertificate removes the link and whatever it has led to: kubelets
// keep what they had before.
func removeRotatedCertificate(ctx context.Context, t *task, o resource.Orphan) error {
	link := o.Was.Name()
	return t.machine.Script(ctx, t.label(), fmt.Sprintf("rm -f -- %s %s[0-9]*.pem\n", shell.Join(link, firstPair(link)), shell.Quote(strings.TrimSuffix(link, currentPair))))
}

// applyServingCertificate decides on requests of the node until it has its
// certificate. Those of others are left to their own steps.
func applyServingCertificate(ctx context.Context, t *task, s resource.ServingCertificate) (fact.Record, error) {
	api, err := t.executor.kubernetes(ctx)
	if err != nil {
		return fact.Record{}, err
	}
	c := s.Certificate
	t.report("waiting for the kubelet to ask for its certificate")
	ctx, cancel := context.WithTimeoutCause(ctx, servingTimeout, fmt.Errorf("the kubelet got no certificate to serve with within %s", servingTimeout))
	defer cancel()
	own := map[string]resource.Certificate{c.Wanted.CommonName: c.Wanted}
	var refused string
	for {
		decisions, err := fleet.DecideRequests(ctx, api, own)
		if err != nil {
			return fact.Record{}, err
		}
		for _, d := range decisions {
			if len(d.Misfits) > 0 {
				refused = "; " + d.String()
				t.report(d.String())
			}
		}
		out, err := t.machine.Look(ctx, t.label(), fmt.Sprintf("if [ -e %[1]s ]; then echo there; else sleep 1; if [ -e %[1]s ]; then echo there; fi; fi\n", shell.Quote(c.Wanted.Path)))
		switch {
		case ctx.Err() != nil:
			return fact.Record{}, fmt.Errorf("%w%s", context.Cause(ctx), refused)
		case err != nil:
			return fact.Record{}, err
		case out == "":
			continue
		}
		facts, _, err := t.machine.Ask(ctx, s.Queries())
		if err != nil {
			return fact.Record{}, err
		}
		s.Certificate = t.issuedBy(s.Certificate)
		if change, err := s.Diff(facts); err != nil || change.Action == resource.NoOp {
			return fact.Record{}, err
		}
		select { // the kubelet is to replace it
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// servingTimeout is how long a kubelet that runs may take to ask for the
// certificate that it serves with and get it. It asks again later and later.
const servingTimeout = 5 * time.Minute
