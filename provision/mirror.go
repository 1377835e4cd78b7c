package provision

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/netip"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/provision/batch"
	"github.com/kinstall/kinstall/provision/shell"
	"github.com/kinstall/kinstall/provision/ssh"
)

// mirror is a host that gets each release once and serves it to others, for as long as an
// apply runs. Nothing is installed on it for that.
type mirror struct {
	host inventory.Host
	// serving ends with the apply, or with the reason why the server has.
	serving context.Context
	stop    context.CancelCauseFunc

	filling     sync.Mutex
	has         sync.Map // by digest
	credentials []byte   // nil until the server is started

	sending sync.Mutex // the server takes one connection at a time
	failed  sync.Map   // hosts that it was of no use to
}

// mirrorTimeout bounds one download from a mirror, for which its other hosts wait.
const mirrorTimeout = 2 * time.Minute

// assignMirrors shares the hosts out among the mirror hosts that were reached. These serve
// until ctx ends.
func (e *Executor) assignMirrors(ctx context.Context) map[string]*mirror {
	var all []*mirror
	byHost := map[string]*mirror{}
	for _, name := range e.Fleet.Inventory.Artifacts.MirrorHosts {
		if machine := e.known(name); machine != nil {
			m := &mirror{host: machine.Host}
			m.serving, m.stop = context.WithCancelCause(ctx)
			all, byHost[name] = append(all, m), m
		}
	}
	for i, h := range e.Fleet.Inventory.Hosts {
		if len(all) > 0 && byHost[h.Name] == nil {
			byHost[h.Name] = all[i%len(all)]
		}
	}
	return byHost
}

// pass has a task's host download a release from the mirror. After a failure, which the user
// is told of, that host does without the mirror.
func (m *mirror) pass(ctx context.Context, t *task, n need, name string) (remote string, ok bool) {
	host := t.machine.Host.Name
	failed := func() bool { _, is := m.failed.Load(host); return is }
	if failed() {
		return "", false
	}
	t.report("by way of " + m.host.Name)
	err := m.fill(batch.With(ctx, nil), *t, n)
	m.sending.Lock()
	defer m.sending.Unlock()
	if failed() {
		return "", false
	}
	if err == nil {
		ctx, cancel := ssh.WithTimeout(ctx, host, t.label(), mirrorTimeout)
		defer cancel()
		remote, err = t.download(ctx, "https://"+m.address()+"/"+n.sha256, n.sha256, name, m.credentials)
	}
	if err != nil && ctx.Err() == nil {
		if m.serving.Err() != nil {
			err = context.Cause(m.serving)
		}
		m.failed.Store(host, true)
		t.executor.Fleet.Options.Log(fmt.Sprintf("Warning: %s gets its files without the mirror host %s (%s): %v", host, m.host.Name, m.address(), err))
	}
	return remote, err == nil
}

func (m *mirror) address() string {
	return netip.AddrPortFrom(m.host.Address, inventory.MirrorPort).String()
}

// fill brings a release to the mirror, unless it is there, and starts the server with the
// first. The task is a copy, for its reports of progress.
func (m *mirror) fill(ctx context.Context, t task, n need) (err error) {
	settled := func() bool { _, has := m.has.Load(n.sha256); return has || m.serving.Err() != nil }
	if !settled() {
		m.filling.Lock()
		defer m.filling.Unlock()
	}
	if settled() {
		return context.Cause(m.serving)
	}
	defer func() {
		if err != nil { // else every host would have it tried again
			m.stop(err)
		}
	}()
	if t.machine, err = t.executor.Fleet.Connect(ctx, m.host.Name); err != nil {
		return err
	}
	remote, err := t.bringDirectly(ctx, n, n.sha256)
	if err != nil {
		return err
	}
	if m.credentials == nil {
		if m.credentials, err = mirrorCredentials(m.host.Address); err != nil {
			return err
		}
		t.executor.Fleet.Options.OnPanic.Go(func() {
			_, err := t.machine.SSH().Run(m.serving, ssh.Command{Label: "serve other hosts", Script: serveScript(path.Dir(remote), m.address()), Stdin: m.credentials})
			m.stop(err)
		})
	}
	m.has.Store(n.sha256, true)
	return nil
}

// serveScript serves a directory to clients that have the credentials of its input. It ends
// when nobody reads what it prints: also when kinstall was killed.
func serveScript(dir, address string) string {
	return fmt.Sprintf(`umask 077
cd %s && cat >mirror.pem || exit
openssl s_server -quiet -WWW -accept %s -cert mirror.pem -verifyCAfile mirror.pem -Verify 1 -verify_return_error -verify_quiet </dev/null >&2 &
trap 'kill $! 2>/dev/null; rm -f mirror.pem' EXIT
trap 'exit 1' HUP PIPE TERM
while kill -0 $! 2>/dev/null && echo; do sleep 1; done
exit 1
`, shell.Quote(dir), shell.Quote(address))
}

// mirrorCredentials makes a self-signed certificate and its key, in PEM, for one apply. The
// cluster's authorities may not exist yet, or have their keys elsewhere.
func mirrorCredentials(address netip.Addr) ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "kinstall mirror"}, IPAddresses: []net.IP{address.AsSlice()},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	return slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})), err
}
