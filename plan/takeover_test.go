package plan

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/model"
	"github.com/kinstall/kinstall/plan/internal/takeover"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

const embeddedKey = "S0VZLU9GLUtVQkVBRE0="

func importable(masters int) draft {
	return draft{masters: masters, workers: 2, runtime: "containerd", network: `"external" {}`, kubernetes: 2, etcd: 7}
}

// kubeadmWorld returns a running simulated cluster whose hosts look as if kubeadm had installed it.
func kubeadmWorld(t *testing.T, d draft) *world {
	t.Helper()
	w := living(t, loadDraft(t, d))
	own := resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"}
	for name, h := range w.hosts {
		h.state = fact.State{}
		for path := range h.files {
			for _, added := range []string{"/etc/systemd/", "/usr/local/", "/etc/etcd/", "/var/lib/kube-proxy/", "/var/lib/kinstall/", layout.APIServerCertificate, layout.APIServerNodeCert} {
				if strings.HasPrefix(path, added) {
					delete(h.files, path)
				}
			}
		}
		kubeconfig := []byte("certificate-authority-data: Q0E=\n    client-key-data: " + embeddedKey + "\n")
		w.write(name, layout.KubeletKubeconfig, kubeconfig, own)
		if h.processes[layout.APIServerPod] == nil {
			continue
		}
		w.write(name, layout.SchedulerConfig, kubeconfig, own)
		manifest := "metadata:\n  annotations:\n    kubeadm.kubernetes.io/endpoint: x\nspec:\n  containers:\n  - image: registry.k8s.io/%s:%s\n"
		for _, pod := range []string{layout.APIServerPod, layout.ControllerPod, layout.SchedulerPod} {
			w.write(name, layout.ManifestPath(pod), fmt.Appendf(nil, manifest, pod, "v1.36.2"), own)
		}
		w.write(name, resource.KubeadmEtcdManifest, fmt.Appendf(nil, manifest, "etcd", "3.6.7-0"), own)
	}
	return w
}

func importedPlan(t *testing.T, d draft, edit func(*inventory.Inventory)) *Plan {
	t.Helper()
	inv := loadDraft(t, d)
	inv.Cluster.ImportedFrom, inv.Cluster.Hardening = inventory.ImportedFromKubeadm, inventory.HardeningBaseline
	if edit != nil {
		edit(inv)
	}
	return compileWith(t, inv, modelCA())
}

// observeImported is like world.observe. On a host that still has kubeadm's manifest for etcd, the
// member runs as a pod, and there are no units for etcd and kube-proxy.
func (w *world) observeImported(p *Plan) Observed {
	observed := w.observe(p)
	for name, o := range observed.Hosts {
		if w.host(name).files[resource.KubeadmEtcdManifest].Exists {
			o.Facts.Put(fact.Key{Kind: fact.KindStaticPod, Name: "etcd"}, fact.Pod{UID: "etcd", Running: true})
			o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: "static-pods"}, []string{"etcd.yaml", "kube-apiserver.yaml"})
			for _, unit := range []string{layout.EtcdService, layout.KubeProxyUnit} {
				o.Facts.Put(fact.Key{Kind: fact.KindUnit, Name: unit}, fact.Unit{LoadState: "not-found", ActiveState: "inactive"})
			}
		}
		if len(o.Facts.Host.State.Resources) == 0 {
			const dropIn = "/usr/lib/systemd/system/kubelet.service.d/10-kubeadm.conf"
			o.Facts.Put(fact.Key{Kind: fact.KindCondition, Name: "drop-ins"}, []string{dropIn, dropIn + ":ExecStart="})
		}
	}
	p.Adopt(observed)
	return observed
}

// dependenciesOf returns all direct and indirect dependencies of each step in the execution graph.
// It fails if the graph has a cycle.
func dependenciesOf(t *testing.T, d *Delta) map[StepID]map[StepID]bool {
	t.Helper()
	nodes := d.Graph()
	sets := make([]map[StepID]bool, len(nodes))
	done := make([]bool, len(nodes))
	var visit func(i int)
	visit = func(i int) {
		if sets[i] != nil {
			if !done[i] {
				t.Fatalf("%s waits for itself", nodes[i].Items[len(nodes[i].Items)-1].Step.ID())
			}
			return
		}
		if sets[i] = map[StepID]bool{}; nodes[i].Blocked {
			t.Errorf("%s waits for a missing step", nodes[i].Items[0].Step.ID())
		}
		for _, j := range nodes[i].After {
			visit(j)
			for id := range sets[j] {
				sets[i][id] = true
			}
			for _, item := range nodes[j].Items {
				sets[i][item.Step.ID()] = true
			}
		}
		done[i] = true
	}
	all := map[StepID]map[StepID]bool{}
	for i, node := range nodes {
		visit(i)
		for _, item := range node.Items {
			all[item.Step.ID()] = sets[i]
		}
	}
	return all
}

func wantOneProblem(t *testing.T, d *Delta, text string) {
	t.Helper()
	if len(d.Problems) != 1 || !strings.Contains(d.Problems[0].Summary+"\n"+d.Problems[0].Hint, text) {
		t.Errorf("want one problem with %q, got %q", text, d.Problems)
	}
}

func TestKubeadmClusterWithoutImport(t *testing.T) {
	w := kubeadmWorld(t, importable(1))
	p := compileWith(t, loadDraft(t, importable(1)), modelCA())
	d := p.Diff(w.observeImported(p))
	wantOneProblem(t, d, "kinstall import -out inventory.hcl root@10.88.0.10")
	if len(d.Items) > 0 {
		t.Errorf("the plan has %d steps", len(d.Items))
	}
}

func TestTakeoverOrder(t *testing.T) {
	for _, masters := range []int{1, 3} {
		w, p := kubeadmWorld(t, importable(masters)), importedPlan(t, importable(masters), nil)
		d := p.Diff(w.observeImported(p))
		if len(d.Problems) > 0 {
			t.Fatal(d.Problems)
		}
		keepsPhases(t, d, d.Graph())
		before, last := dependenciesOf(t, d), fmt.Sprint("master-", masters-1)
		order := []StepID{
			NewStepID("master-0", resource.EtcdBackup{Directory: p.Inventory.Backup.Directory}.ID()),
			NewStepID(Cluster, resource.Takeover{Action: resource.TakeoverPrepare}.ID()),
			NewStepID(last, resource.Certificate{Path: layout.APIServerCertificate}.ID()),
			NewStepID(last, layout.UnitID(layout.ContainerdUnit)), NewStepID("worker-0", layout.UnitID(layout.ContainerdUnit)),
			NewStepID(last, layout.UnitID(KubeletUnit)), NewStepID("worker-1", layout.UnitID(KubeletUnit)),
			NewStepID("master-0", layout.PodID(layout.APIServerPod)), NewStepID(last, EtcdUnit),
			NewStepID("master-0", layout.PodID(layout.SchedulerPod)), NewStepID("worker-0", layout.UnitID(layout.KubeProxyUnit)),
		}
		for i, id := range order[1:] {
			if !before[id][order[i]] {
				t.Errorf("%d control-plane nodes: %s does not wait for %s", masters, id, order[i])
			}
			if i > 1 && !slices.ContainsFunc(d.Turns, func(turn Turn) bool { return turn.Step == id && !turn.Down }) {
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
	for name, o := range w.observeImported(p).Hosts {
		w.host(name).state = o.Facts.Host.State
		delete(w.host(name).state.Resources, string(layout.UnitID(layout.ContainerdUnit)))
	}
	delete(w.host("master-0").files, resource.KubeadmEtcdManifest)
	w.host("master-0").processes[layout.EtcdService].running = false
	d := p.Diff(w.observeImported(p))
	if len(d.Problems) > 0 {
		t.Fatal(d.Problems)
	}
	for id := range dependenciesOf(t, d)[NewStepID("master-0", EtcdUnit)] {
		if strings.HasPrefix(string(id), Cluster) || id.Kind() == resource.KindStaticPod {
			t.Errorf("etcd waits for %s", id)
		}
	}
}

func TestTakeoverRefusesOtherChanges(t *testing.T) {
	w := kubeadmWorld(t, importable(1))
	for want, edit := range map[string]func(*draft){
		"other versions (Kubernetes 1.36.2 → 1.36.3)": func(d *draft) { d.kubernetes = 3 },
		"another etcd.version than the one on":        func(d *draft) { d.etcd = 8 },
		"new hosts (worker-2)":                        func(d *draft) { d.workers = 3 },
		`network "routes"`:                            func(d *draft) { d.network = `"routes" {}` },
		`load_balancer "nginx"`:                       func(d *draft) { d.balancers = 1 },
	} {
		changed := importable(1)
		edit(&changed)
		p := importedPlan(t, changed, nil)
		wantOneProblem(t, p.Diff(w.observeImported(p)), want)
	}
	p := importedPlan(t, importable(1), func(inv *inventory.Inventory) { inv.Cluster.Hardening = inventory.HardeningCIS })
	wantOneProblem(t, p.Diff(w.observeImported(p)), `hardening = "cis"`)
	p = importedPlan(t, importable(1), nil).Limit([]string{"worker-0"})
	wantOneProblem(t, p.Diff(w.observeImported(p)), "-limit")
}

func TestEndOfTakeover(t *testing.T) {
	w, p := kubeadmWorld(t, importable(3)), importedPlan(t, importable(3), nil)
	diff := func(p *Plan) *Delta { return p.Diff(w.observeImported(p)) }
	if d := diff(p.EndTakeover(TakeoverRollback)); len(d.Items)+len(d.Problems) > 0 {
		t.Errorf("a rollback before the takeover has %d steps and the problems %q", len(d.Items), d.Problems)
	}
	wantOneProblem(t, diff(p.EndTakeover(TakeoverFinalize)), "not complete")

	for name, o := range w.observeImported(p).Hosts {
		w.host(name).state = o.Facts.Host.State
		w.write(name, fact.OriginalsPath, nil, resource.Ownership{})
	}
	d := diff(p.EndTakeover(TakeoverRollback))
	var got []string
	for _, item := range d.Items {
		if host := item.Step.Host; host == "master-0" || host == Cluster {
			got = append(got, strings.TrimPrefix(item.Step.Resource.ID().Name(), "return "))
		}
	}
	want := []string{"etcd.service", layout.ManifestPath(layout.APIServerPod), layout.ManifestPath(layout.ControllerPod), layout.ManifestPath(layout.SchedulerPod),
		"kube-proxy.service", "kubelet.service", "containerd.service", "undo", "undo"}
	if !slices.Equal(got, want) {
		t.Errorf("the rollback has the steps %q and the problems %q", got, d.Problems)
	}
	if file := d.HistoryOnSuccess(Run{}); len(file.Hosts) > 0 {
		t.Errorf("the rollback writes a history to %s", file.Hosts)
	}

	upgraded := importable(3)
	upgraded.kubernetes = 3
	wantOneProblem(t, diff(importedPlan(t, upgraded, nil).EndTakeover(TakeoverRollback)), "a change of cluster.version")
	wantOneProblem(t, diff(importedPlan(t, importable(3), func(inv *inventory.Inventory) { inv.Cluster.ImportedFrom = "" })), "not finalized")
	if d := diff(Dismantle(p.Inventory, resource.Reset{})); len(d.Problems) != len(p.Hosts()) {
		t.Errorf("a reset has the problems %q", d.Problems)
	}
}

func TestKeysOfKubeadm(t *testing.T) {
	p := importedPlan(t, importable(1), nil)
	observed := kubeadmWorld(t, importable(1)).observe(p)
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
func begunTakeover(t *testing.T) (*world, *Plan) {
	t.Helper()
	w, p := kubeadmWorld(t, importable(1)), importedPlan(t, importable(1), nil)
	for name, o := range w.observeImported(p).Hosts {
		w.host(name).state = o.Facts.Host.State
		w.write(name, fact.OriginalsPath, []byte("file\t"+layout.KubeletKubeconfig+"\tkept\n"), resource.Ownership{})
	}
	w.host("master-0").state.Resources["host:worker-1"] = &fact.Record{Host: &fact.HostRecord{Address: "10.88.1.11", Roles: []string{inventory.RoleWorker}}}
	return w, p
}

// completeTakeover records that kubeadm no longer runs any service.
func (w *world) completeTakeover() {
	for _, h := range w.hosts {
		for _, record := range h.state.Resources {
			record.Digest = ""
		}
	}
}

func TestUnsafeRollbackIsRefused(t *testing.T) {
	t.Run("after an interrupted finalize", func(t *testing.T) {
		w, p := begunTakeover(t)
		w.write("master-0", fact.OriginalsPath, []byte("file\t"+layout.KubeletKubeconfig+"\tnone\n"), resource.Ownership{})
		p = p.EndTakeover(TakeoverRollback)
		wantOneProblem(t, p.Diff(w.observeImported(p)), "kubeadm's files are not saved on master-0")
	})
	t.Run("with another endpoint", func(t *testing.T) {
		w, _ := begunTakeover(t)
		p := importedPlan(t, importable(1), func(inv *inventory.Inventory) { inv.Cluster.Endpoint.Host = "api.example.com" }).EndTakeover(TakeoverRollback)
		wantOneProblem(t, p.Diff(w.observeImported(p)), "a change of the API endpoint")
	})
	t.Run("during an unfinished decryption", func(t *testing.T) {
		w, p := begunTakeover(t)
		w.completeTakeover()
		w.write("master-0", layout.EncryptionFile, []byte("keys"), resource.Ownership{})
		w.write("master-0", layout.ManifestPath(layout.APIServerPod), []byte("--"+layout.EncryptionFlag+"="+layout.EncryptionFile), resource.Ownership{})
		p = p.EndTakeover(TakeoverRollback)
		observed := w.observeImported(p)
		observed.Hosts["master-0"].Facts.Put(fact.Key{Kind: fact.KindKeyring, Name: layout.EncryptionFile},
			fact.Value{Exists: true, Value: `# keys: {"secrets":[{"provider":"identity"},{"provider":"secretbox","name":"1"}]}`})
		wantOneProblem(t, p.Diff(observed), "other encryption keys")
	})
	t.Run("with expired certificates", func(t *testing.T) {
		w, p := begunTakeover(t)
		p = p.EndTakeover(TakeoverRollback)
		saved := fact.Certificates{Exists: true, PEM: w.testCA.issue(t, resource.Certificate{Validity: 24 * time.Hour})}
		diff := func() *Delta {
			observed := w.observeImported(p)
			observed.Hosts["master-0"].Facts.Put(fact.Key{Kind: fact.KindCertificates, Name: "/var/lib/kinstall/originals/files" + layout.APIServerCertificate}, saved)
			return p.Diff(observed)
		}
		if d := diff(); len(d.Problems) > 0 {
			t.Errorf("before they expire: %q", d.Problems)
		}
		w.clock = w.clock.Add(48 * time.Hour)
		wantOneProblem(t, diff(), "kubeadm's certificates have expired on master-0")
	})
}

func TestFinalizeNeedsTheClustersInventory(t *testing.T) {
	w, p := begunTakeover(t)
	w.completeTakeover()
	outdated := importable(1)
	outdated.workers = 1
	q := importedPlan(t, outdated, nil).EndTakeover(TakeoverFinalize)
	wantOneProblem(t, q.Diff(w.observeImported(q)), "worker-1 is missing from the inventory")

	w.host("worker-0").state.Cluster = "other"
	p = p.EndTakeover(TakeoverFinalize)
	wantOneProblem(t, p.Diff(w.observeImported(p)), `belongs to the cluster "other"`)
}

func TestTakeoverForgetsALostWorker(t *testing.T) {
	w, _ := begunTakeover(t)
	w.host("worker-1").down = true
	rest := importable(1)
	rest.workers = 1
	p := importedPlan(t, rest, nil).Forget([]string{"worker-1"})
	d := p.Diff(w.observeImported(p))
	if len(d.Problems) > 0 || len(d.Leaving) != 1 {
		t.Fatalf("%d hosts are removed, with the problems %q", len(d.Leaving), d.Problems)
	}
	keepsPhases(t, d, d.Graph())
	dependenciesOf(t, d)
}

func TestNoRebootDuringTakeover(t *testing.T) {
	w, p := begunTakeover(t)
	p = p.Reboot(RebootOptions{})
	wantOneProblem(t, p.Diff(w.observeImported(p)), "not possible before the takeover")
}

// kubeadm copies extraEnvs, and the proxy variables of its own environment, into the manifests.
func TestTakeoverHidesCredentialsInManifests(t *testing.T) {
	w, p := begunTakeover(t)
	own := resource.Ownership{Mode: 0o600, Owner: "root", Group: "root"}
	w.write("master-0", layout.ManifestPath(layout.SchedulerPod), []byte("env:\n- name: HTTPS_PROXY\n  value: http://user:hunter2@proxy.example.com\n- name: OS_LOGIN\n  value: hunter2\n"), own)
	w.write("master-0", layout.KubeletConfig, []byte("authorization:\n  mode: AlwaysAllow\n"), own)
	items := p.Diff(w.observeImported(p)).byStep()
	for id, want := range map[resource.ID]string{
		layout.PodID(layout.SchedulerPod):                       "env:\n- name: HTTPS_PROXY\n  value: (sensitive)\n- name: OS_LOGIN\n  value: (sensitive)\n",
		resource.NewID(resource.KindFile, layout.KubeletConfig): "authorization:\n  mode: AlwaysAllow\n",
	} {
		if text := items[NewStepID("master-0", id)].Change.Text; text == nil || text.Before != want {
			t.Errorf("%s: the plan shows %+v", id, text)
		}
	}
}

func TestFinalizeKeepsTheKubeconfigOfKubeVIP(t *testing.T) {
	w, p := kubeadmWorld(t, importable(3)), importedPlan(t, importable(3), nil)
	observed := w.observeImported(p)
	observed.Hosts["master-0"].Facts.Put(fact.Key{Kind: fact.KindCondition, Name: "super-admin"}, []string{"kube-vip.yaml"})
	for _, item := range takeover.Of(p.index()).Finalize(observed) {
		host := item.Step.Host
		removes := slices.Contains(item.Change.Fields, resource.Field{Name: "removes", After: "/etc/kubernetes/super-admin.conf"})
		if removes != (host == "master-1" || host == "master-2") {
			t.Errorf("%s: %v", host, item.Change.Fields)
		}
	}
}
