package provision

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/shell"
)

// currentPair is the suffix of the symlink that points to a kubelet's current certificate and key,
// as in kubelet-client-current.pem. In the name of the symlink's target, "current" is replaced by
// "first" or by a timestamp.
const currentPair = "current.pem"

// firstPair returns the path of the certificate file that kinstall writes as the target of the
// symlink. Files that the kubelet writes have a timestamp in their name instead.
func firstPair(link string) string { return strings.TrimSuffix(link, currentPair) + "first.pem" }

// applyRotatedCertificate provides a certificate that the kubelet later renews by itself. It runs
// when the kubelet has no certificate yet, or has failed to renew its certificate.
func applyRotatedCertificate(ctx context.Context, t *task, c resource.RotatedCertificate) (fact.Record, error) {
	record, err := writeRotatedCertificate(ctx, t, c)
	if err != nil || len(t.item.Change.Reasons) == 0 || t.item.Change.Action == resource.Deferred ||
		!slices.Contains(t.executor.Fleet.HostsWith(inventory.RoleMaster), t.item.Step.Host) {
		return record, err
	}
	return record, t.awaitKubeletStart(ctx, resource.Process{Host: t.item.Step.Host, Unit: c.Unit})
}

// awaitKubeletStart gives a restarted kubelet time to read the static pod manifests. If a manifest
// changes before that, the kubelet starts the new pod while the old one still holds its port. A
// kubelet that is not running is left to its own step.
func (t *task) awaitKubeletStart(ctx context.Context, kubelet resource.Process) error {
	e := clusterChecks{Executor: t.executor}
	ctx, cancel := e.Fleet.WithTimeout(ctx, gateTimeout)
	defer cancel()
	return e.until(ctx, t.report, func(ctx context.Context) error {
		found, err := e.processStatuses(ctx, kubelet.Host, []resource.Process{kubelet})
		if s := found[kubelet]; s.identity != "" && s.age < e.Fleet.Scaled(minUptime) {
			return errors.New("the kubelet is starting")
		}
		return err
	})
}

func writeRotatedCertificate(ctx context.Context, t *task, c resource.RotatedCertificate) (fact.Record, error) {
	link, file := c.Wanted.Path, firstPair(c.Wanted.Path)
	write := fleet.FileWrite{Label: t.label(), Path: file, Own: resource.Ownership{Owner: "root", Group: "root", Mode: 0o600}, AnyBefore: true, Then: symlinkScript(link, file)}
	change, restart := t.item.Change, ""
	if len(change.Reasons) > 0 {
		// Restart the kubelet only if the change lists a reason. A change without a reason means
		// that the kubelet has never run, or that its rolling update restarts it.
		restart = fmt.Sprintf("if systemctl is-active --quiet -- %[1]s; then systemctl restart -- %[1]s; fi\n", shell.Quote(c.Unit))
	}
	if change.Action == resource.Create && change.Evidence != "" {
		return change.Record, t.machine.Write(ctx, fleet.Command(write.Label, fleet.ScriptHeader+combinePairScript(write, c.Takes, change.Evidence)))
	}
	switch {
	case c.Requested && change.Action == resource.Deferred: // the kubelet requests the certificate after its rolling update
		return change.Record, nil
	case c.Requested:
		return change.Record, t.machine.Script(ctx, t.label(), "rm -f -- "+shell.Quote(c.Wanted.Path)+"\n"+restart)
	}
	if c.Join != nil {
		return change.Record, bootstrapKubelet(ctx, t, c, restart)
	}
	write.Then += restart
	certificate, key, err := t.executor.Fleet.Authorities.Issue(ctx, c.Wanted)
	if err != nil {
		return fact.Record{}, err
	}
	write.Content = append(certificate, key...)
	return change.Record, t.machine.WriteFile(ctx, write)
}

// combinePairScript returns a script that combines the node's existing certificate and key into one file.
// The key never leaves the host.
func combinePairScript(write fleet.FileWrite, taken resource.Pair, evidence string) string {
	return fleet.GuardScript(taken.Path, evidence) + fmt.Sprintf("temporary %[1]s; tmp=$made\ncat -- %[2]s > \"$tmp\"\nsync -- \"$tmp\"; mv -fT -- \"$tmp\" %[3]s; relabel %[3]s\ntmp=\n",
		shell.Quote(fleet.StagingDirectory(write.Path)), shell.Join(taken.Path, taken.KeyPath), shell.Quote(write.Path)) + write.Then
}

// symlinkScript returns a script that atomically creates or replaces a symlink to the given file.
func symlinkScript(link, file string) string {
	return fmt.Sprintf("ln -sfn -- %[1]s %[2]s\nmv -fT -- %[2]s %[3]s\nrelabel %[3]s\nsync -- %[4]s\n",
		shell.Quote(file), shell.Quote(link+".kinstall"), shell.Quote(link), shell.Quote(path.Dir(link)))
}

// removeRotatedCertificate removes the symlink and all its past targets, because kubelets never
// delete old certificates.
func removeRotatedCertificate(ctx context.Context, t *task, o resource.Orphan) error {
	link := o.Was.Name()
	return t.machine.Script(ctx, t.label(), fmt.Sprintf("rm -f -- %s %s[0-9]*.pem\n", shell.Join(link, firstPair(link)), shell.Quote(strings.TrimSuffix(link, currentPair))))
}

// joinTimeout limits the wait for a started kubelet to get its certificate.
const joinTimeout = 5 * time.Minute

// applyJoined waits until a joining kubelet has received its client certificate. It then removes
// the bootstrap token, which is no longer needed, from the host.
func applyJoined(ctx context.Context, t *task, j resource.Joined) (fact.Record, error) {
	if t.item.Change.Action != resource.Update {
		t.report("waiting for the kubelet to get its certificate")
		if err := t.awaitCertificate(ctx, j.Certificate); err != nil {
			return fact.Record{}, err
		}
	}
	return fact.Record{}, t.machine.Script(ctx, t.label(), "rm -f -- "+shell.Quote(j.File)+"\n")
}

// issuedBy returns a copy of c whose expected issuer is the current CA certificate. The plan can't
// always fill in the issuer, because on a first installation the CA is created only during apply.
func (t *task) issuedBy(c resource.RotatedCertificate) resource.RotatedCertificate {
	c.Wanted.Issuer = t.executor.Fleet.Authorities.Certificate(c.Wanted.Authority)
	return c
}

// awaitCertificate waits for a kubelet's certificate and checks that it matches c.
func (t *task) awaitCertificate(ctx context.Context, c resource.RotatedCertificate) error {
	limit := t.executor.Fleet.Scaled(joinTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("the kubelet did not receive a certificate within %s (cluster.timeout_factor); check its log: journalctl -u %s", limit, c.Unit))
	defer cancel()
	link := shell.Quote(c.Wanted.Path)
	for {
		out, err := t.machine.Look(ctx, t.label(), fmt.Sprintf("for i in 1 2 3 4 5 6 7 8 9 10; do if [ -e %[1]s ]; then echo there; exit; fi; sleep 0.5; done\n", link))
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err
		case out == "":
			continue
		}
		c = t.issuedBy(c)
		facts, _, err := t.machine.Ask(ctx, c.Queries())
		if err != nil {
			return err
		}
		change, err := c.Diff(facts)
		if err == nil && change.Action != resource.NoOp {
			err = fmt.Errorf("the kubelet has a certificate that it can't use: %s", change.Reasons[0].Text)
		}
		return err
	}
}
