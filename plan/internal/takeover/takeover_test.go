package takeover_test

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/internal/takeover"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const embeddedKey = "S0VZLU9GLUtVQkVBRE0="

func importable(masters int) plantest.Draft {
	return plantest.Draft{Masters: masters, Workers: 2, Runtime: "containerd", Network: `"external" {}`, Kubernetes: 2, Etcd: 7}
}

// kubeadmWorld returns a running simulated cluster whose hosts look as if kubeadm had installed it.
func kubeadmWorld(t *testing.T, d plantest.Draft) *plantest.World {
	t.Helper()
	w := plantest.Living(t, plantest.LoadDraft(t, d))
	own := resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"}
	for name, h := range w.Hosts {
		h.State = fact.State{}
		for path := range h.Files {
			for _, added := range []string{"/etc/systemd/", "/usr/local/", "/etc/etcd/", "/var/lib/kube-proxy/", "/var/lib/kinstall/", layout.APIServerCertificate, layout.APIServerNodeCert} {
				if strings.HasPrefix(path, added) {
					delete(h.Files, path)
				}
			}
		}
		kubeconfig := []byte("certificate-authority-data: Q0E=\n    client-key-data: " + embeddedKey + "\n")
		w.Write(name, layout.KubeletKubeconfig, kubeconfig, own)
		if h.Processes[layout.APIServerPod] == nil {
			continue
		}
		w.Write(name, layout.SchedulerConfig, kubeconfig, own)
		manifest := "metadata:\n  annotations:\n    kubeadm.kubernetes.io/endpoint: x\nspec:\n  containers:\n  - image: registry.k8s.io/%s:%s\n"
		for _, pod := range []string{layout.APIServerPod, layout.ControllerPod, layout.SchedulerPod} {
			w.Write(name, layout.ManifestPath(pod), fmt.Appendf(nil, manifest, pod, "v1.36.2"), own)
		}
		w.Write(name, resource.KubeadmEtcdManifest, fmt.Appendf(nil, manifest, "etcd", "3.6.7-0"), own)
	}
	return w
}

func importedPlan(t *testing.T, d plantest.Draft, edit func(*inventory.Inventory)) *plan.Plan {
	t.Helper()
	inv := plantest.LoadDraft(t, d)
	inv.Cluster.ImportedFrom, inv.Cluster.Hardening = inventory.ImportedFromKubeadm, inventory.HardeningBaseline
	if edit != nil {
		edit(inv)
	}
	return plantest.CompileWith(t, inv, plantest.ModelCA())
}

func TestKubeadmClusterWithoutImport(t *testing.T) {
	w := kubeadmWorld(t, importable(1))
	p := plantest.CompileWith(t, plantest.LoadDraft(t, importable(1)), plantest.ModelCA())
	d := p.Diff(w.ObserveImported(p))
	plantest.WantOneProblem(t, d, "kinstall import -out inventory.hcl root@10.88.0.10")
	if len(d.Items) > 0 {
		t.Errorf("the plan has %d steps", len(d.Items))
	}
}

func TestTakeoverOrder(t *testing.T) {
	for _, masters := range []int{1, 3} {
		w, p := kubeadmWorld(t, importable(masters)), importedPlan(t, importable(masters), nil)
		d := p.Diff(w.ObserveImported(p))
		if len(d.Problems) > 0 {
			t.Fatal(d.Problems)
		}
		plantest.KeepsPhases(t, d, d.Graph())
		before, last := plantest.DependenciesOf(t, d), fmt.Sprint("master-", masters-1)
		order := []plan.StepID{
			plan.NewStepID("master-0", resource.EtcdBackup{Directory: p.Inventory.Backup.Directory}.ID()),
			plan.NewStepID(plan.Cluster, resource.Takeover{Action: resource.TakeoverPrepare}.ID()),
			plan.NewStepID(last, resource.Certificate{Path: layout.APIServerCertificate}.ID()),
			plan.NewStepID(last, layout.UnitID(layout.ContainerdUnit)), plan.NewStepID("worker-0", layout.UnitID(layout.ContainerdUnit)),
			plan.NewStepID(last, layout.UnitID(plan.KubeletUnit)), plan.NewStepID("worker-1", layout.UnitID(plan.KubeletUnit)),
			plan.NewStepID("master-0", layout.PodID(layout.APIServerPod)), plan.NewStepID(last, plan.EtcdUnit),
			plan.NewStepID("master-0", layout.PodID(layout.SchedulerPod)), plan.NewStepID("worker-0", layout.UnitID(layout.KubeProxyUnit)),
		}
		for i, id := range order[1:] {
			if !before[id][order[i]] {
				t.Errorf("%d control-plane nodes: %s does not wait for %s", masters, id, order[i])
			}
			if i > 1 && !slices.ContainsFunc(d.Turns, func(turn plan.Turn) bool { return turn.Step == id && !turn.Down }) {
				t.Errorf("%s has no rolling update", id)
			}
		}
		for _, item := range d.Items {
			if text := item.Change.Text; text != nil && strings.Contains(text.Before, embeddedKey) {
				t.Errorf("%s shows a private key", item.Step.ID())
			}
		}
		for _, file := range []string{resource.KubeadmEtcdManifest, resource.KubeadmDropIn, layout.ManifestPath(layout.APIServerPod), layout.KubeletKubeconfig} {
			if !slices.Contains(d.Originals()[last], fact.Original{Kind: fact.OriginalFile, Name: file}) {
				t.Errorf("%s is not saved", file)
			}
		}
	}
}

// An interrupted takeover may leave etcd stopped. The steps that need the API must not delay it.
func TestTakeoverStartsStoppedEtcdFirst(t *testing.T) {
	w, p := kubeadmWorld(t, importable(1)), importedPlan(t, importable(1), nil)
	for name, o := range w.ObserveImported(p).Hosts {
		w.Host(name).State = o.Facts.Host.State
		delete(w.Host(name).State.Resources, string(layout.UnitID(layout.ContainerdUnit)))
	}
	delete(w.Host("master-0").Files, resource.KubeadmEtcdManifest)
	w.Host("master-0").Processes[layout.EtcdService].Running = false
	d := p.Diff(w.ObserveImported(p))
	if len(d.Problems) > 0 {
		t.Fatal(d.Problems)
	}
	for id := range plantest.DependenciesOf(t, d)[plan.NewStepID("master-0", plan.EtcdUnit)] {
		if strings.HasPrefix(string(id), plan.Cluster) || id.Kind() == resource.KindStaticPod {
			t.Errorf("etcd waits for %s", id)
		}
	}
}

func TestTakeoverRefusesOtherChanges(t *testing.T) {
	w := kubeadmWorld(t, importable(1))
	for want, edit := range map[string]func(*plantest.Draft){
		"other versions (Kubernetes 1.36.2 → 1.36.3)": func(d *plantest.Draft) { d.Kubernetes = 3 },
		"another etcd.version than the one on":        func(d *plantest.Draft) { d.Etcd = 8 },
		"new hosts (worker-2)":                        func(d *plantest.Draft) { d.Workers = 3 },
		`network "routes"`:                            func(d *plantest.Draft) { d.Network = `"routes" {}` },
		`load_balancer "nginx"`:                       func(d *plantest.Draft) { d.Balancers = 1 },
	} {
		changed := importable(1)
		edit(&changed)
		p := importedPlan(t, changed, nil)
		plantest.WantOneProblem(t, p.Diff(w.ObserveImported(p)), want)
	}
	p := importedPlan(t, importable(1), func(inv *inventory.Inventory) { inv.Cluster.Hardening = inventory.HardeningCIS })
	plantest.WantOneProblem(t, p.Diff(w.ObserveImported(p)), `hardening = "cis"`)
	p = importedPlan(t, importable(1), nil).Limit([]string{"worker-0"})
	plantest.WantOneProblem(t, p.Diff(w.ObserveImported(p)), "-limit")
}

func TestEndOfTakeover(t *testing.T) {
	w, p := kubeadmWorld(t, importable(3)), importedPlan(t, importable(3), nil)
	diff := func(p *plan.Plan) *plan.Delta { return p.Diff(w.ObserveImported(p)) }
	if d := diff(p.EndTakeover(plan.TakeoverRollback)); len(d.Items)+len(d.Problems) > 0 {
		t.Errorf("a rollback before the takeover has %d steps and the problems %q", len(d.Items), d.Problems)
	}
	plantest.WantOneProblem(t, diff(p.EndTakeover(plan.TakeoverFinalize)), "not complete")

	for name, o := range w.ObserveImported(p).Hosts {
		w.Host(name).State = o.Facts.Host.State
		w.Write(name, fact.OriginalsPath, nil, resource.Ownership{})
	}
	d := diff(p.EndTakeover(plan.TakeoverRollback))
	var got []string
	for _, item := range d.Items {
		if host := item.Step.Host; host == "master-0" || host == plan.Cluster {
			got = append(got, strings.TrimPrefix(item.Step.Resource.ID().Name(), "return "))
		}
	}
	want := []string{"etcd.service", layout.ManifestPath(layout.APIServerPod), layout.ManifestPath(layout.ControllerPod), layout.ManifestPath(layout.SchedulerPod),
		"kube-proxy.service", "kubelet.service", "containerd.service", "undo", "undo"}
	if !slices.Equal(got, want) {
		t.Errorf("the rollback has the steps %q and the problems %q", got, d.Problems)
	}
	if file := d.HistoryOnSuccess(plan.Run{}); len(file.Hosts) > 0 {
		t.Errorf("the rollback writes a history to %s", file.Hosts)
	}

	upgraded := importable(3)
	upgraded.Kubernetes = 3
	plantest.WantOneProblem(t, diff(importedPlan(t, upgraded, nil).EndTakeover(plan.TakeoverRollback)), "a change of cluster.version")
	issuer := func(inv *inventory.Inventory) { inv.Cluster.ServiceAccountIssuer = "https://issuer.example" }
	plantest.WantOneProblem(t, diff(importedPlan(t, importable(3), issuer).EndTakeover(plan.TakeoverRollback)), "a change of cluster.service_account_issuer")
	plantest.WantOneProblem(t, diff(importedPlan(t, importable(3), func(inv *inventory.Inventory) { inv.Cluster.ImportedFrom = "" })), "not finalized")
	if d := diff(plan.Dismantle(p.Inventory, resource.Reset{})); len(d.Problems) != len(p.Hosts()) {
		t.Errorf("a reset has the problems %q", d.Problems)
	}
}

func TestKeysOfKubeadm(t *testing.T) {
	p := importedPlan(t, importable(1), nil)
	observed := kubeadmWorld(t, importable(1)).Observe(p)
	observed.Facts("master-0").Put(fact.Key{Kind: fact.KindCondition, Name: "kubeadm-encryption"}, []string{base64.StdEncoding.EncodeToString([]byte(`# found
kind: AAAA
resources:
- resources: [secrets]
  providers:
  - aescbc: {keys: [{name: new, secret: AAAA}, {name: old, secret: AAAA}]}
  - identity: {}
`))})
	p.Adopt(observed)
	ring := model.PredecessorOf(observed.Facts("master-0")).Keyring
	if got, want := ring.Words("secrets"), "aescbc key new, also decrypts: aescbc key old, unencrypted"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// begunTakeover returns a cluster on whose hosts a takeover has saved kubeadm's files.
func begunTakeover(t *testing.T) (*plantest.World, *plan.Plan) {
	t.Helper()
	w, p := kubeadmWorld(t, importable(1)), importedPlan(t, importable(1), nil)
	for name, o := range w.ObserveImported(p).Hosts {
		w.Host(name).State = o.Facts.Host.State
		w.Write(name, fact.OriginalsPath, []byte("file\t"+layout.KubeletKubeconfig+"\tkept\n"), resource.Ownership{})
	}
	w.Host("master-0").State.Resources["host:worker-1"] = &fact.Record{Host: &fact.HostRecord{Address: "10.88.1.11", Roles: []string{inventory.RoleWorker}}}
	return w, p
}

func TestUnsafeRollbackIsRefused(t *testing.T) {
	t.Run("after an interrupted finalize", func(t *testing.T) {
		w, p := begunTakeover(t)
		w.Write("master-0", fact.OriginalsPath, []byte("file\t"+layout.KubeletKubeconfig+"\tnone\n"), resource.Ownership{})
		p = p.EndTakeover(plan.TakeoverRollback)
		plantest.WantOneProblem(t, p.Diff(w.ObserveImported(p)), "kubeadm's files are not saved on master-0")
	})
	t.Run("with another endpoint", func(t *testing.T) {
		w, _ := begunTakeover(t)
		p := importedPlan(t, importable(1), func(inv *inventory.Inventory) { inv.Cluster.Endpoint.Host = "api.example.com" }).EndTakeover(plan.TakeoverRollback)
		plantest.WantOneProblem(t, p.Diff(w.ObserveImported(p)), "a change of the API endpoint")
	})
	t.Run("during an unfinished decryption", func(t *testing.T) {
		w, p := begunTakeover(t)
		w.CompleteTakeover()
		w.Write("master-0", layout.EncryptionFile, []byte("keys"), resource.Ownership{})
		w.Write("master-0", layout.ManifestPath(layout.APIServerPod), []byte("--"+layout.EncryptionFlag+"="+layout.EncryptionFile), resource.Ownership{})
		p = p.EndTakeover(plan.TakeoverRollback)
		observed := w.ObserveImported(p)
		observed.Hosts["master-0"].Facts.Put(fact.Key{Kind: fact.KindKeyring, Name: layout.EncryptionFile},
			fact.Value{Exists: true, Value: `# keys: {"secrets":[{"provider":"identity"},{"provider":"secretbox","name":"1"}]}`})
		plantest.WantOneProblem(t, p.Diff(observed), "other encryption keys")
	})
	t.Run("with expired certificates", func(t *testing.T) {
		w, p := begunTakeover(t)
		p = p.EndTakeover(plan.TakeoverRollback)
		saved := fact.Certificates{Exists: true, PEM: w.CA.Issue(t, resource.Certificate{Validity: 24 * time.Hour})}
		diff := func() *plan.Delta {
			observed := w.ObserveImported(p)
			observed.Hosts["master-0"].Facts.Put(fact.Key{Kind: fact.KindCertificates, Name: "/var/lib/kinstall/originals/files" + layout.APIServerCertificate}, saved)
			return p.Diff(observed)
		}
		if d := diff(); len(d.Problems) > 0 {
			t.Errorf("before they expire: %q", d.Problems)
		}
		w.Clock = w.Clock.Add(48 * time.Hour)
		plantest.WantOneProblem(t, diff(), "kubeadm's certificates have expired on master-0")
	})
}

func TestFinalizeNeedsTheClustersInventory(t *testing.T) {
	w, p := begunTakeover(t)
	w.CompleteTakeover()
	outdated := importable(1)
	outdated.Workers = 1
	q := importedPlan(t, outdated, nil).EndTakeover(plan.TakeoverFinalize)
	plantest.WantOneProblem(t, q.Diff(w.ObserveImported(q)), "worker-1 is missing from the inventory")

	w.Host("worker-0").State.Cluster = "other"
	p = p.EndTakeover(plan.TakeoverFinalize)
	plantest.WantOneProblem(t, p.Diff(w.ObserveImported(p)), `belongs to the cluster "other"`)
}

func TestTakeoverForgetsALostWorker(t *testing.T) {
	w, _ := begunTakeover(t)
	w.Host("worker-1").Down = true
	rest := importable(1)
	rest.Workers = 1
	p := importedPlan(t, rest, nil).Forget([]string{"worker-1"})
	d := p.Diff(w.ObserveImported(p))
	if len(d.Problems) > 0 || len(d.Leaving) != 1 {
		t.Fatalf("%d hosts are removed, with the problems %q", len(d.Leaving), d.Problems)
	}
	plantest.KeepsPhases(t, d, d.Graph())
	plantest.DependenciesOf(t, d)
}

func TestNoRebootDuringTakeover(t *testing.T) {
	w, p := begunTakeover(t)
	p = p.Reboot(plan.RebootOptions{})
	plantest.WantOneProblem(t, p.Diff(w.ObserveImported(p)), "not possible before the takeover")
}

// kubeadm copies extraEnvs, and the proxy variables of its own environment, into the manifests.
func TestTakeoverHidesCredentialsInManifests(t *testing.T) {
	w, p := begunTakeover(t)
	own := resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"}
	w.Write("master-0", layout.ManifestPath(layout.SchedulerPod), []byte("env:\n- name: HTTPS_PROXY\n  value: http://user:hunter2@proxy.example.com\n- name: OS_LOGIN\n  value: hunter2\n"), own)
	w.Write("master-0", layout.KubeletConfig, []byte("authorization:\n  mode: AlwaysAllow\n"), own)
	items := plantest.ItemsOf(p.Diff(w.ObserveImported(p)))
	for id, want := range map[resource.ID]string{
		layout.PodID(layout.SchedulerPod):                       "env:\n- name: HTTPS_PROXY\n  value: (sensitive)\n- name: OS_LOGIN\n  value: (sensitive)\n",
		resource.NewID(resource.KindFile, layout.KubeletConfig): "authorization:\n  mode: AlwaysAllow\n",
	} {
		if text := items[plan.NewStepID("master-0", id)].Change.Text; text == nil || text.Before != want {
			t.Errorf("%s: the plan shows %+v", id, text)
		}
	}
}

func TestFinalizeKeepsTheKubeconfigOfKubeVIP(t *testing.T) {
	w, p := kubeadmWorld(t, importable(3)), importedPlan(t, importable(3), nil)
	observed := w.ObserveImported(p)
	observed.Hosts["master-0"].Facts.Put(fact.Key{Kind: fact.KindCondition, Name: "super-admin"}, []string{"kube-vip.yaml"})
	for _, item := range takeover.Of(plantest.Index(p)).Finalize(observed) {
		host := item.Step.Host
		removes := slices.Contains(item.Change.Fields, resource.Field{Name: "removes", After: "/etc/kubernetes/super-admin.conf"})
		if removes != (host == "master-1" || host == "master-2") {
			t.Errorf("%s: %v", host, item.Change.Fields)
		}
	}
}
