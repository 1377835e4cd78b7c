package status_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io/fs"
	"maps"
	"math/big"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const day = 24 * time.Hour

var now = time.Date(2026, 12, 21, 9, 26, 53, 0, time.UTC)

// The type world is a fake cluster with control-plane nodes, workers, and two load balancers with a
// virtual IP. It is healthy until a test case changes it.
type world struct {
	t        *testing.T
	plan     *plan.Plan
	observed plan.Observed
	members  fact.EtcdMembers
	failed   map[resource.Check]error
	key      *ecdsa.PrivateKey
	ca       *x509.Certificate
	caPEM    []byte
}

func newWorld(t *testing.T) *world {
	t.Helper()
	inv, _, diags := inventory.Load("../../inventories/virtual-address.hcl", inventory.Options{HomeDir: "/home/user", ReadFile: func(path string) ([]byte, error) {
		if strings.HasSuffix(path, ".lock.hcl") {
			return nil, fs.ErrNotExist
		}
		return os.ReadFile(path)
	}})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	inv.Path = "production.hcl"
	w := &world{t: t, plan: &plan.Plan{Inventory: inv}, failed: map[resource.Check]error{},
		observed: plan.Observed{Hosts: map[string]plan.Observation{}, Cluster: fact.NewSet(fact.Host{})}}
	var err error
	if w.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		t.Fatal(err)
	}
	w.caPEM = w.sign(&x509.Certificate{Subject: pkix.Name{CommonName: "kubernetes"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, NotAfter: now.Add(3650 * day)})
	w.add(plan.Operator, resource.Authority{Name: "kubernetes", CommonName: "kubernetes", Exists: true, Certificate: w.caPEM})
	w.members = fact.EtcdMembers{Quorum: true, Leader: 1}
	for i, h := range inv.Hosts {
		addresses := []string{h.Address.String()}
		if h.Name == "balancer-1" {
			addresses = append(addresses, inv.VirtualAddress().String())
		}
		w.observed.Hosts[h.Name] = plan.Observation{Skew: time.Duration(i) * 10 * time.Millisecond, Facts: fact.NewSet(fact.Host{
			Hostname: h.Name, OS: "debian", Architecture: "amd64", Time: now, Addresses: addresses,
			DiskFree: map[string]int64{"/": 60 << 30, "/var/lib": 60 << 30}, DiskUsed: map[string]int{"/": 38, "/var/lib": 38},
			State: fact.State{Cluster: inv.Cluster.Name, Resources: map[string]*fact.Record{}},
		})}
		if h.IsNode() {
			w.add(h.Name, resource.Unit{Name: "kinstall-renewal.timer"})
		}
		if inv.Balances(h.Name) {
			w.add(h.Name, resource.Unit{Name: "nginx.service"})
			w.add(h.Name, resource.Unit{Name: plan.KeepalivedUnit})
		}
		if h.Has(inventory.RoleEtcd) {
			w.add(h.Name, resource.Unit{Name: "etcd.service"})
			w.members.Members = append(w.members.Members, fact.EtcdMember{ID: uint64(len(w.members.Members) + 1), Name: h.Name, Healthy: true,
				PeerURLs: []string{"https://" + h.Address.String() + ":2380"}, Size: 48 << 20, InUse: 31 << 20, Quota: 2 << 30})
			w.began(h.Name, now.Add(-200*day))
			w.backup(h.Name, time.Time{})
		}
		if h.Has(inventory.RoleMaster) {
			w.add(h.Name, resource.StaticPod{Name: "kube-apiserver", Node: h.Name, Path: "/etc/kubernetes/manifests/kube-apiserver.yaml", Manifest: "pod"})
			w.add(h.Name, resource.Certificate{Path: "/etc/kubernetes/pki/apiserver.crt", KeyPath: "/etc/kubernetes/pki/apiserver.key", Authority: "kubernetes", Issuer: w.caPEM,
				CommonName: "kube-apiserver", Server: true, Validity: 365 * day, RenewBefore: 30 * day})
		}
		if h.IsNode() {
			w.add(h.Name, resource.Unit{Name: plan.KubeletUnit})
			w.add(plan.Cluster, resource.Node{Name: h.Name})
		}
	}
	w.backup("master-1", now.Add(-6*time.Hour))
	return w
}

// The method began sets the time at which a host became an etcd member.
func (w *world) began(host string, since time.Time) {
	w.put(host, fact.KindFile, "/etc/etcd/bootstrap.env", fact.File{Exists: true, Type: "file", MTime: since})
}

// The method backup sets the time of a host's newest backup. The zero time means no backup.
func (w *world) backup(host string, taken time.Time) {
	var lines []string
	if !taken.IsZero() {
		lines = []string{taken.Format("etcd-20060102T150405Z-r51234.db") + " 48234528"}
	}
	w.put(host, fact.KindCondition, "backups", lines)
}

// The method sign issues a certificate from the world's CA. If there is no CA yet, the certificate
// is self-signed and becomes the CA.
func (w *world) sign(template *x509.Certificate) []byte {
	w.t.Helper()
	template.SerialNumber, template.NotBefore = big.NewInt(1), now.Add(-365*day)
	issuer := w.ca
	if issuer == nil {
		issuer = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, w.key.Public(), w.key)
	if err != nil {
		w.t.Fatal(err)
	}
	if w.ca == nil {
		if w.ca, err = x509.ParseCertificate(der); err != nil {
			w.t.Fatal(err)
		}
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// add adds a resource to the plan, and sets the host's state so that the resource is already up to
// date.
func (w *world) add(host string, r resource.Resource) {
	w.t.Helper()
	w.plan.Steps = append(w.plan.Steps, plan.Step{Host: host, Resource: r})
	switch r := r.(type) {
	case resource.Unit:
		w.unit(host, r.Name, fact.Unit{LoadState: "loaded", ActiveState: "active", UnitFileState: "enabled"})
		w.remember(host, r, fact.Record{Inputs: map[string]string{}})
	case resource.StaticPod:
		manifest, _ := r.Render(fact.Set{})
		w.file(host, r.Path, r.Own(), []byte(manifest))
		w.pod(host, r.Name, fact.Pod{UID: "1", Running: true, Age: time.Hour})
		w.remember(host, r, fact.Record{Files: map[string]string{r.Path: resource.SHA256([]byte(manifest))}})
	case resource.Certificate:
		w.certificate(host, r, now.Add(200*day))
	case resource.Node:
		w.node(r.Name, fact.Node{Ready: true})
	}
}

func (w *world) put(host string, kind fact.Kind, name string, answer any) {
	w.observed.Facts(host).Put(fact.Key{Kind: kind, Name: name}, answer)
}

func (w *world) remember(host string, r resource.Resource, record fact.Record) {
	w.observed.Facts(host).Host.State.Resources[string(r.ID())] = &record
}

func (w *world) unit(host, name string, u fact.Unit) { w.put(host, fact.KindUnit, name, u) }

func (w *world) pod(host, name string, p fact.Pod) { w.put(host, fact.KindStaticPod, name, p) }

func (w *world) node(name string, n fact.Node) {
	n.Exists, n.Annotations = true, resource.Node{Name: name}.Managed()
	w.put(plan.Cluster, fact.KindNode, name, n)
}

func (w *world) file(host, path string, own resource.Ownership, content []byte) {
	w.put(host, fact.KindFile, path, fact.File{Exists: true, Type: "file", Mode: own.Mode, Owner: "root", Group: "root", SHA256: resource.SHA256(content), Content: content, HasContent: true})
}

// The method certificate stores a certificate with the given expiry time on a host.
func (w *world) certificate(host string, c resource.Certificate, end time.Time) {
	content := w.sign(&x509.Certificate{Subject: pkix.Name{CommonName: c.CommonName}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, NotAfter: end})
	w.file(host, c.Path, c.Own(), content)
	w.file(host, c.KeyPath, c.KeyOwn(), []byte("key"))
	w.remember(host, c, fact.Record{Files: map[string]string{c.Path: resource.SHA256(content), c.KeyPath: resource.SHA256([]byte("key"))}})
}

// apiServerCertificate returns the planned certificate of a control-plane node.
func (w *world) apiServerCertificate(host string) resource.Certificate {
	w.t.Helper()
	for _, s := range w.plan.Steps {
		if c, ok := s.Resource.(resource.Certificate); ok && s.Host == host {
			return c
		}
	}
	w.t.Fatalf("%s has no certificate", host)
	return resource.Certificate{}
}

// The method host lets a callback modify the observed state of the named host.
func (w *world) host(name string, change func(*plan.Observation)) {
	o := w.observed.Hosts[name]
	o.Facts.Host.DiskUsed, o.Facts.Host.DiskFree = maps.Clone(o.Facts.Host.DiskUsed), maps.Clone(o.Facts.Host.DiskFree)
	change(&o)
	w.observed.Hosts[name] = o
}

func (w *world) delta() *plan.Delta {
	if w.members.Members != nil {
		w.observed.Cluster.Put(fact.EtcdMembersKey, w.members)
	}
	return w.plan.Diff(w.observed)
}

// partialLoss lets some connections from worker-1 to the API fail.
func (w *world) partialLoss() {
	w.put("worker-1", fact.KindPodView, "kube-system/network-check", fact.PodView{API: fact.Answers, DNS: fact.Answers})
	w.put("worker-1", fact.KindCondition, "service-endpoints", []string{"fails tcp"})
}
