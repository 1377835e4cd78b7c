package preflight_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/internal/preflight"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

func TestPreflightCAExpiry(t *testing.T) {
	clock := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) // the hosts' time
	const day = 24 * time.Hour
	for _, tt := range []struct {
		name  string
		left  time.Duration
		skew  time.Duration
		limit []string
		want  []string
	}{
		{name: "long before", left: 31 * day},
		{name: "at the window", left: 30 * day},
		{name: "expires soon", left: 12*day + time.Hour, want: []string{
			`(operator): the CA "etcd" expires on 2026-01-13, in 12 days, and with it the certificates that it signed: /etc/haproxy/kinstall-etcd-client.crt, apiserver-etcd-client.crt, etcd/backup-client.crt, etcd/healthcheck-client.crt, etcd/peer.crt, etcd/server.crt`}},
		{name: "for one host", left: 12*day + time.Hour, limit: []string{"huashan"}, want: []string{
			`(operator): the CA "etcd" expires on 2026-01-13, in 12 days, and with it the certificates that it signed: /etc/haproxy/kinstall-etcd-client.crt, apiserver-etcd-client.crt, etcd/backup-client.crt, etcd/healthcheck-client.crt, etcd/peer.crt, etcd/server.crt`}},
		{name: "expired", left: -2 * day, want: []string{
			`(operator): the CA "etcd" expired on 2025-12-30, 2 days ago, and with it the certificates that it signed: /etc/haproxy/kinstall-etcd-client.crt, apiserver-etcd-client.crt, etcd/backup-client.crt, etcd/healthcheck-client.crt, etcd/peer.crt, etcd/server.crt`}},
		{name: "by a clock that is behind", left: 30*day + time.Second, skew: -2 * time.Second, want: []string{
			`(operator): the CA "etcd" expires on 2026-01-31, in 29 days, and with it the certificates that it signed: /etc/haproxy/kinstall-etcd-client.crt, apiserver-etcd-client.crt, etcd/backup-client.crt, etcd/healthcheck-client.crt, etcd/peer.crt, etcd/server.crt`}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inv := plantest.Load(t, "lab")
			p, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, plantest.Digests(inv)), nil, plantest.EndingAt(t, clock.Add(tt.left)), plantest.OperatorFiles(inv))
			if diags.HasErrors() {
				t.Fatal(diags)
			}
			p = p.Limit(tt.limit)
			observed := plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}
			for _, name := range p.Hosts() {
				h, _ := inv.Host(name)
				o := plantest.Bare(p, h)
				o.Skew = tt.skew
				observed.Hosts[name] = o
			}
			var got []string
			for _, problem := range p.Diff(observed).Problems {
				if problem.Host != plan.Operator {
					continue // ignore the problems of hosts, which only report the clock skew that this test sets up
				}
				got = append(got, problem.Host+": "+problem.Summary)
				want := "`kinstall rotate " + inv.Path + " etcd` replaces the CA"
				if tt.left < 0 {
					want = "in " + inv.PKI.Dir + ", keep a copy of the old CA certificate and create a new one for the same key: the certificates that the CA signed stay valid, and apply copies the new one to the hosts\nopenssl x509 -in etcd-ca.crt -signkey etcd-ca.key -days 3650"
				}
				if !strings.Contains(problem.Hint, want) {
					t.Errorf("hint %q does not say %q", problem.Hint, want)
				}
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("problems (-want +got):\n%s", diff)
			}
			rotated := p.Rotate(plan.AuthorityEtcd).Diff(observed).Problems
			if ended := slices.ContainsFunc(rotated, func(p plan.Problem) bool { return p.Host == plan.Operator }); ended != (tt.left < 0) {
				t.Errorf("while it is replaced: %v", rotated)
			}
		})
	}
}

// The hint for an expiring CA shows a command that renews the CA. That command must also work if
// the CA's private key is encrypted.
func TestCAExpiryHintSupportsEncryptedKey(t *testing.T) {
	inv := plantest.Load(t, "lab")
	a := resource.Authority{Name: "etcd"}
	for _, tt := range []struct {
		encrypted  bool
		encryption *inventory.Encryption
		want       string
	}{
		{false, nil, "etcd-ca.key"},
		{false, &inventory.Encryption{Passphrase: true}, "etcd-ca.key"},
		{true, &inventory.Encryption{Passphrase: true}, `<(age --decrypt -i identity.age etcd-ca.key)`},
		{true, &inventory.Encryption{IdentityFile: "/home/user/keys.txt"}, `<(age --decrypt -i /home/user/keys.txt etcd-ca.key)`},
		{true, &inventory.Encryption{IdentityFile: "/home/user/my $keys.txt"}, `<(age --decrypt -i '/home/user/my $keys.txt' etcd-ca.key)`},
		{true, nil, `<(age --decrypt -i identity.age etcd-ca.key)`},
	} {
		a.Encrypted, inv.PKI.Encryption = tt.encrypted, tt.encryption
		if got := preflight.KeyToSignWith(inv, a); got != tt.want {
			t.Errorf("%+v: %s, want %s", tt, got, tt.want)
		}
	}
}

// The type `succeeded` simulates a pki directory in the middle of a CA rotation.
type succeeded struct{ plantest.NoAuthorities }

func (succeeded) SHA256(_ string, part resource.Part) string { return string(part) }

// During a CA rotation, the CA file contains the old and the new certificate. The controller
// manager needs exactly one certificate to sign with, so it gets a separate file.
func TestSigningCertificateDuringCARotation(t *testing.T) {
	inv := plantest.Load(t, "lab")
	for _, tt := range []struct {
		cas  plan.Authorities
		want string
	}{{plantest.NoAuthorities{}, layout.CAFile}, {succeeded{}, layout.SigningCAFile}} {
		p, diags := plan.Compile(inv, plan.ProposeLock(inv, inventory.Lock{}, plantest.Digests(inv)), nil, tt.cas, plantest.OperatorFiles(inv))
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		for _, s := range p.Steps {
			pod, ok := s.Resource.(resource.StaticPod)
			if !ok || pod.Name != layout.ControllerPod {
				continue
			}
			text := pod.RenderWith(nil)
			if !strings.Contains(text, "--cluster-signing-cert-file="+tt.want) || !strings.Contains(text, `path: "`+tt.want+`"`) {
				t.Errorf("%s is not signed with, or not mounted:\n%s", tt.want, text)
			}
		}
	}
}

// The type `followed` simulates a pki directory that has a new CA and still trusts the old CA.
type followed struct {
	plantest.CA
	before plantest.CA
}

func (f followed) Certificate(string) []byte { return slices.Concat(f.Text, f.before.Text) }

// During a CA rotation, the kubelets on workers request new certificates only after the controller
// managers have the new CA key. Otherwise the old CA would sign those certificates.
func TestControllersGetNewCAKeyBeforeKubeletCSRs(t *testing.T) {
	requesting := plantest.Upgradable(36, 3)
	requesting.Certificates = inventory.CertificatesRotated
	inv := plantest.LoadDraft(t, requesting)
	w := plantest.Living(t, inv)
	p := plantest.CompileWith(t, inv, followed{plantest.NewCA(t), plantest.ModelCA()})
	d, asked := p.Diff(w.Observe(p)), 0
	for _, item := range d.Items {
		if r, ok := item.Step.Resource.(resource.RotatedCertificate); !ok || r.Join == nil {
			continue
		}
		asked++
		for _, master := range []string{"master-0", "master-1", "master-2"} {
			if signer := plan.NewStepID(master, resource.StaticPod{Path: layout.ManifestPath(layout.ControllerPod)}.ID()); !slices.Contains(item.Step.After, signer) {
				t.Errorf("%s does not wait for %s", item.Step.ID(), signer)
			}
		}
	}
	if asked != 2 {
		t.Errorf("%d workers ask for certificates, want 2", asked)
	}
	// Control-plane kubelets request serving certificates too, but the controller managers need them.
	steps := plantest.Ordered(t, d)
	for _, host := range []string{"master-0", "worker-0"} {
		removed := plan.NewStepID(host, resource.NewID(resource.KindRotatedCertificate, layout.KubeletServingPair))
		issued := plantest.ItemsOf(d)[plan.NewStepID(host, resource.NewID(resource.KindServingCertificate, layout.KubeletServingPair))]
		for _, pod := range []string{layout.ControllerPod, layout.SchedulerPod} {
			if first := plan.NewStepID("master-2", layout.PodID(pod)); !slices.Contains(steps, removed) || !slices.Contains(plantest.ItemsOf(d)[removed].Step.After, first) {
				t.Errorf("%s does not run after %s", removed, first)
			}
		}
		if !slices.Contains(issued.Step.After, removed) {
			t.Errorf("%s does not wait for %s", issued.Step.ID(), removed)
		}
	}
	plantest.KeepsPhases(t, d, d.Graph())
}
