package plan_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kinstall/kinstall/internal/keyset"
	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/internal/keys"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/pki"
)

// TestSimulatedTeam simulates two users who manage one cluster, each with their own real pki
// directory. They edit, apply, rotate keys, back up, restore and copy each other's files at random,
// and any command may be killed.
//
// After a command succeeds, all data must be readable and no retired key may be in use. At all
// times, it must be possible to recover the keys that the hosts use.
func TestSimulatedTeam(t *testing.T) {
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	plantest.Seeded(t)
	plantest.UnlessSaid(t, "rapid.checks", "15")
	collectLess(t)
	outcomes, inventories, firstKey := map[string]int{}, map[string]*inventory.Inventory{}, t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		m := &team{t: rt, tb: t, w: plantest.NewWorld(t, plantest.CA{}), masters: rapid.SampledFrom([]int{1, 3}).Draw(rt, "control-plane nodes"), retired: map[string]bool{}, outcomes: outcomes}
		m.certificates = rapid.SampledFrom([]string{"", inventory.CertificatesRotated}).Draw(rt, "kubelet certificates")
		m.inventories, m.plans, m.firstKey = inventories, map[string]*plan.Plan{}, firstKey
		m.w.Clock, m.w.Intercept = time.Now(), m.carryOut
		m.dirs = [2]*workstation{{pki: filepath.Join(t.TempDir(), "pki")}, {pki: filepath.Join(t.TempDir(), "pki")}}
		if !m.run("apply", m.dirs[0], m.compile(m.dirs[0], ""), false) {
			rt.Fatal("the installation failed")
		}
		m.copyPKI(m.dirs[0], m.dirs[1])
		m.backup(m.dirs[0])
		actions := map[string]func(*workstation){
			"edit": m.edit, "apply": m.apply, "edit and apply": func(d *workstation) { m.edit(d); m.apply(d) }, "rotate": m.rotate,
			"backup": m.backup, "restore": m.restore, "copy": m.copy, "recover": m.recover,
			"lose pki": func(d *workstation) { m.must(os.RemoveAll(d.pki)) },
		}
		for range 30 {
			action, dir := rapid.SampledFrom(slices.Sorted(maps.Keys(actions))).Draw(rt, "action"), rapid.IntRange(0, 1).Draw(rt, "directory")
			actions[action](m.dirs[dir])
		}
		m.recover(&workstation{pki: filepath.Join(t.TempDir(), "pki")})
	})
	t.Log(outcomes)
	for _, outcome := range []string{"apply succeeded", "apply refused", "apply killed", "rotate succeeded", "rotate refused", "rotate killed", "restore succeeded", "restore refused", "key retired"} {
		if outcomes[outcome] == 0 && !t.Failed() {
			t.Errorf("no sequence had the outcome %q", outcome)
		}
	}
}

// TestSecretOutlivesItsStep removes a step with a secret for one apply, and then adds the step
// again. The hosts must get the same secret, whichever pki directory each apply uses.
func TestSecretOutlivesItsStep(t *testing.T) {
	plantest.Seeded(t)
	plantest.UnlessSaid(t, "rapid.checks", "1")
	firstKey := t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		m := &team{t: rt, tb: t, w: plantest.NewWorld(t, plantest.CA{}), masters: 1, retired: map[string]bool{}, outcomes: map[string]int{}}
		m.inventories, m.plans, m.firstKey = map[string]*inventory.Inventory{}, map[string]*plan.Plan{}, firstKey
		m.w.Clock, m.w.Intercept = time.Now(), m.carryOut
		apply := func(d *workstation) {
			if !m.run("apply", d, m.compile(d, ""), false) {
				rt.Fatal("the apply was refused")
			}
		}
		// A CI job starts without a pki directory.
		job := func(step bool) {
			d := &workstation{pki: filepath.Join(t.TempDir(), "pki"), step: step}
			m.recover(d)
			apply(d)
		}
		secret := func() string { return m.w.Host("master-0").Files[stepSecretPath].SHA256 }

		colleague := &workstation{pki: filepath.Join(t.TempDir(), "pki")}
		apply(colleague)
		job(true)
		first := secret()
		job(false)
		if first == "" || secret() != "" {
			rt.Fatalf("the secret's digest is %q with the step, and %q without it", first, secret())
		}
		job(true)
		if secret() != first {
			rt.Fatal("the step got a different secret")
		}
		job(false)

		// The colleague's pki directory never had the secret.
		for _, colleague.step = range []bool{false, true} {
			problems := m.diff(m.compile(colleague, "")).Problems
			if len(problems) != 1 || !strings.Contains(problems[0].Summary, `the secret of step "queue" is missing`) || !strings.Contains(problems[0].Hint, "kinstall recover") {
				rt.Fatalf("step in the inventory: %t, problems: %v", colleague.step, problems)
			}
		}
		m.recover(colleague)
		apply(colleague)
		if secret() != first {
			rt.Fatal("the colleague's apply wrote a different secret")
		}
	})
}

const stepSecretPath = "/etc/queue.secret"

// workstation is one user's directory, with an inventory and pki/. Only the inventory's
// encryption.key and one step vary.
type workstation struct {
	pki     string
	key     string // "" for no encryption
	version int    // see Draft.Kubernetes
	step    bool   // true if the inventory has a step with a secret
}

// The type team is the state of TestSimulatedTeam. It tracks the keys in use and the retired keys
// by itself, so that the test does not depend on kinstall's own records.
type team struct {
	t       *rapid.T
	tb      testing.TB
	w       *plantest.World
	masters int
	dirs    [2]*workstation

	// The next three fields are caches. Without them, loading inventories, compiling plans and
	// generating RSA keys would take most of the test's time.
	inventories map[string]*inventory.Inventory // by inventory text; shared by all random test runs
	plans       map[string]*plan.Plan           // by the inventory's settings and the content of the pki directory
	firstKey    string                          // a directory with the service account key of all installations

	dir      *workstation               // the directory of the running command
	store    *pki.Store                 // the pki directory of the running command
	restores *resource.SnapshotContents // the backup of the running restore
	stored   []resource.StorageKey      // the keys that the Secrets in etcd are encrypted with
	backups  []resource.SnapshotContents
	// The field current lists the keys in use after the last successful command. The field retired
	// lists the keys that a successful command has replaced.
	current  map[string][]string
	retired  map[string]bool
	rotating bool // a rotation was started since the last command that succeeded
	outcomes map[string]int

	certificates string // see draft.certificates
}

func (m *team) must(err error) {
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *team) inventory(d *workstation) *inventory.Inventory {
	text := plantest.Draft{Masters: m.masters, Workers: 1, Runtime: "containerd", Network: `"routes" {}`, Certificates: m.certificates, Kubernetes: d.version}.Text()
	if d.key != "" {
		text += fmt.Sprintf("encryption {\n  key = %q\n}\n", d.key)
	}
	if d.step {
		text += fmt.Sprintf("step \"queue\" {\n  hosts = [\"master-0\"]\n  secret = %q\n}\n", stepSecretPath)
	}
	if inv := m.inventories[text]; inv != nil {
		return inv
	}
	inv, _, diags := inventory.Load("/inventories/model.hcl", inventory.Options{HomeDir: "/home/user", ReadFile: func(path string) ([]byte, error) {
		if strings.HasSuffix(path, ".lock.hcl") {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	}})
	if diags.HasErrors() {
		m.t.Fatal(diags)
	}
	m.inventories[text] = inv
	return inv
}

// compile opens a workstation's pki directory and compiles its inventory, as a real command does.
// The parameter advance names the CA to rotate, or is "".
func (m *team) compile(d *workstation, advance string) *plan.Plan {
	inv := m.inventory(d)
	m.open(d)
	if advance != "" {
		m.must(m.store.Advance(plan.NewAuthority(inv, advance)))
		return plantest.CompileWith(m.tb, inv, m.store)
	}
	// Compile is pure, so the same inputs give the same plan.
	inputs := fmt.Sprint(d.key, " ", d.step, d.version)
	files, _ := filepath.Glob(filepath.Join(d.pki, "*"))
	for _, file := range files {
		content, _ := os.ReadFile(file) // a subdirectory has no content; the store does not read it
		inputs += "\n" + filepath.Base(file) + " " + resource.SHA256(content)
	}
	if m.plans[inputs] == nil {
		m.plans[inputs] = plantest.CompileWith(m.tb, inv, m.store)
	}
	return m.plans[inputs]
}

func (m *team) open(d *workstation) {
	store, err := pki.Open(d.pki, pki.Options{})
	m.must(err)
	m.dir, m.store = d, store
}

// createFirstKey gives a new installation its service account key. The key is generated once and
// reused by all random test runs, because generating it is slow. Keys that a later rotation creates
// are always new.
func (m *team) createFirstKey(a resource.Authority) {
	m.must(os.Chmod(m.firstKey, 0o700))
	store, err := pki.Open(m.firstKey, pki.Options{})
	m.must(err)
	if !store.Exists(a.Name) {
		m.must(store.Create(a))
	}
	m.must(os.MkdirAll(m.dir.pki, 0o700))
	m.copyFiles(m.firstKey, m.dir.pki)
	m.open(m.dir)
}

func (m *team) diff(p *plan.Plan) *plan.Delta {
	observed := m.w.Observe(p)
	var prefixes []string
	for _, key := range m.stored {
		prefixes = append(prefixes, key.Prefix())
	}
	for _, q := range p.StoredQueries(observed) {
		found := fact.Stored{}
		if q.Name == inventory.ResourceSecrets && len(prefixes) > 0 {
			found = fact.Stored{Count: int64(len(prefixes)), First: slices.Min(prefixes), Last: slices.Max(prefixes)}
		}
		observed.Cluster.Put(q.Key(), found)
	}
	return p.Diff(observed)
}

// run applies a plan, and reports whether the command would exit with 0.
func (m *team) run(command string, d *workstation, p *plan.Plan, mayBeKilled bool) bool {
	delta := m.diff(p)
	outcome := "refused"
	if len(delta.Problems) == 0 {
		r := plantest.NewSimRun(m.t, m.w, delta)
		if mayBeKilled && rapid.IntRange(0, 3).Draw(m.t, "killed if 3") == 3 {
			r.Faults = map[int]string{rapid.IntRange(1, 12).Draw(m.t, "moment"): plantest.Crash}
		}
		switch killed := r.Execute(); {
		case killed:
			outcome = "killed"
		case len(r.Failed) > 0:
			m.t.Fatalf("%s failed: %v", command, r.Failed)
		default:
			outcome = "succeeded"
		}
		m.w.ComeUp()
		m.writeSecret()
	}
	m.t.Logf("%s with key %q %s %v", command, d.key, outcome, delta.Problems)
	m.outcomes[command+" "+outcome]++
	if outcome == "succeeded" {
		m.checkDataIsReadable()
		m.checkKeysInUse()
	}
	return outcome == "succeeded"
}

// edit sets encryption.key in a workstation's inventory to a random name. The list of names is
// short on purpose, so that the two users often create different keys with the same name, or reuse
// the name of a retired key.
func (m *team) edit(d *workstation) {
	d.key = rapid.SampledFrom([]string{"one", "two", "three", ""}).Draw(m.t, "key")
}

func (m *team) apply(d *workstation) { m.run("apply", d, m.compile(d, ""), true) }

// rotate runs one, two or all three stages of a CA rotation. Stopping early simulates a user who
// declines the next stage.
func (m *team) rotate(d *workstation) {
	name := rapid.SampledFrom(plan.AuthorityNames()).Draw(m.t, "CA")
	for range rapid.SampledFrom([]int{3, 1, 2}).Draw(m.t, "stages") {
		p := m.compile(d, "").Rotate(name)
		if delta := m.diff(p); len(delta.Problems)+len(plantest.Changes(delta)) == 0 {
			p, m.rotating = m.compile(d, name).Rotate(name), true
		}
		if !m.run("rotate", d, p, true) {
			return
		}
	}
}

func (m *team) backup(*workstation) {
	files := m.w.Host("master-0").Files
	m.backups = append(m.backups, resource.SnapshotContents{
		Keys: resource.Keyring{inventory.ResourceSecrets: slices.Clone(m.stored)},
		CAs:  map[string][]byte{plan.AuthorityKubernetes: files[layout.CAFile].Content, plan.AuthorityFrontProxy: files[layout.FrontProxyCAFile].Content},
	})
}

func (m *team) restore(d *workstation) {
	m.restores = &m.backups[rapid.IntRange(0, len(m.backups)-1).Draw(m.t, "backup")]
	m.run("restore", d, m.compile(d, "").Restore(resource.Snapshot{SHA256: "backup", Revision: 1, Contents: m.restores}), true)
}

// The method copy replaces a workstation's inventory or pki directory with a copy from the other
// workstation, even if that copy is older.
func (m *team) copy(to *workstation) {
	from := m.dirs[1-slices.Index(m.dirs[:], to)]
	if rapid.Bool().Draw(m.t, "inventory") {
		to.key = from.key
	} else {
		m.copyPKI(from, to)
	}
}

func (m *team) copyPKI(from, to *workstation) {
	m.must(errors.Join(os.RemoveAll(to.pki), os.Mkdir(to.pki, 0o700)))
	m.copyFiles(from.pki, to.pki)
}

func (m *team) copyFiles(from, to string) {
	files, _ := filepath.Glob(filepath.Join(from, "*.*"))
	for _, file := range files {
		content, err := os.ReadFile(file)
		m.must(errors.Join(err, os.WriteFile(filepath.Join(to, filepath.Base(file)), content, 0o600)))
	}
}

// The method recover simulates `kinstall recover`, which fetches the keys from the hosts.
// Afterwards the pki directory must be up to date, whatever its state was before.
func (m *team) recover(d *workstation) {
	p := m.compile(d, "")
	record, holders := p.KeyRecord(m.w.Observe(p))
	if len(holders) == 0 {
		m.t.Fatal("no control-plane node has a copy")
	}
	files := m.w.Host(holders[0]).Files
	_, copied, err := pki.OpenCopy(files[resource.PKICopyPath].Content, files[resource.PKICopyKeyPath].Content)
	m.must(err)
	_, err = pki.Recover(d.pki, pki.Options{}, record, copied)
	m.must(err)
	p = m.compile(d, "")
	if problem := p.CheckPKI(m.w.Observe(p)); problem != nil {
		m.t.Fatalf("after recover: %v", problem)
	}
	for _, key := range m.stored {
		if key.Secret() && m.store.EncryptionKeys()[key.Name].Fingerprint != key.Fingerprint {
			m.t.Fatalf("after recover, the %s is missing", key)
		}
	}
}

// The method ring returns the keys with which an API server reads Secrets. The API server writes
// with the first key.
func (m *team) ring(host string) []resource.StorageKey {
	files := m.w.Host(host).Files
	if !bytes.Contains(files[layout.ManifestPath(layout.APIServerPod)].Content, []byte(layout.EncryptionFlag)) {
		return []resource.StorageKey{resource.InTheClear()}
	}
	ring, err := resource.ParseKeyring(strings.Split(string(files[layout.EncryptionFile].Content), "\n")[1])
	m.must(err)
	return ring.Of(inventory.ResourceSecrets)
}

func (m *team) writeSecret() {
	if key := m.ring("master-0")[0]; !slices.Contains(m.stored, key) {
		m.stored = append(m.stored, key)
	}
}

func (m *team) checkDataIsReadable() {
	for i := range m.masters {
		for _, key := range m.stored {
			if ring := m.ring(fmt.Sprint("master-", i)); !slices.Contains(ring, key) {
				m.t.Fatalf("master-%d has the keys %v and can't read Secrets stored as %s", i, ring, key)
			}
		}
	}
}

func (m *team) checkKeysInUse() {
	now := map[string][]string{}
	for _, h := range m.w.Hosts {
		for name, path := range keys.TrustFiles {
			now[name] = append(now[name], keyset.Trusted(h.Files[path].Content)...)
		}
		for _, path := range []string{layout.CAKeyFile, layout.SaKeyFile} {
			if file := h.Files[path]; file.Exists {
				now[path] = append(now[path], file.SHA256)
			}
		}
	}
	const encryption = "encryption"
	now[encryption] = m.current[encryption] // turning encryption off retires no key
	if key := m.ring("master-0")[0]; key.Secret() {
		now[encryption] = []string{key.Fingerprint}
	}
	for name, keys := range now {
		for _, key := range keys {
			if m.retired[key] {
				m.t.Fatalf("%s: a retired key is in use", name)
			}
		}
		for _, key := range m.current[name] {
			if slices.Contains(keys, key) {
				continue
			}
			if !m.rotating && name != encryption {
				m.t.Fatalf("%s: a key was replaced without a rotation", name)
			}
			m.retired[key] = true
			m.outcomes["key retired"]++
		}
	}
	m.current, m.rotating = now, false
}

// carryOut executes the steps that concern keys and etcd's data, with the real pki directory.
func (m *team) carryOut(host string, item plan.Item) (fact.Record, bool) {
	w, record := m.w, item.Change.Record
	write := func(path string, content []byte, own resource.Ownership) fact.Record {
		return own.Record(map[string]string{path: w.Write(host, path, content, own)})
	}
	firstKeyLine := func(path string) {
		content := string(w.Host(host).Files[path].Content)
		line, _, _ := strings.Cut(content[strings.Index(content, "# keys: "):], "\n")
		w.Host(host).Answers[fact.Key{Kind: fact.KindKeyring, Name: path}] = fact.Value{Exists: true, Value: line}
	}
	encrypt := func(c resource.EncryptionConfig) {
		content, err := c.Keyring.Render(m.store.EncryptionKey)
		m.must(err)
		record = write(c.Path, content, c.Own())
		firstKeyLine(c.Path)
	}
	issue := func(c resource.Certificate) (certificate, key []byte) {
		certificate, key, err := m.store.Issue(m.tb.Context(), c)
		m.must(err)
		return certificate, key
	}
	switch r := item.Step.Resource.(type) {
	case resource.Authority:
		switch installing := m.current == nil; {
		case r.Stage != "":
			m.must(m.store.Save(r.Name))
		case installing && r.Name == layout.AuthorityServiceAccount:
			m.createFirstKey(r)
		default:
			m.must(m.store.Create(r))
		}
	case resource.EncryptionKey:
		m.must(m.store.CreateEncryptionKey(r.Name, nil))
	case resource.PKICopy:
		content, key, err := m.store.Copy(r, nil)
		m.must(err)
		record = write(resource.PKICopyPath, content, r.Own())
		record.Files[resource.PKICopyKeyPath] = w.Write(host, resource.PKICopyKeyPath, key, r.Own())
		firstKeyLine(resource.PKICopyPath)
	case resource.AuthorityFile:
		content, err := m.store.Bytes(r.Authority, r.Part)
		m.must(err)
		record = write(r.Path, content, r.Own())
	case resource.Certificate:
		certificate, key := issue(r)
		record = write(r.KeyPath, key, r.KeyOwn())
		record.Files[r.Path] = w.Write(host, r.Path, certificate, r.Own())
	case resource.RotatedCertificate:
		certificate, _ := issue(r.Wanted)
		w.Host(host).Answers[fact.Key{Kind: fact.KindCertificates, Name: r.Wanted.Path}] = fact.Certificates{Exists: true, Link: true, PEM: certificate}
	case resource.ServingCertificate:
		certificate, _ := issue(r.Certificate.Wanted)
		w.Host(host).Answers[fact.Key{Kind: fact.KindCertificates, Name: r.Certificate.Wanted.Path}] = fact.Certificates{Exists: true, Link: true, PEM: certificate}
	case resource.EncryptionConfig:
		encrypt(r)
	case resource.EncryptionStage:
		encrypt(r.EncryptionConfig)
		record = fact.Record{}
	case resource.Rewrite:
		m.checkDataIsReadable()
		m.stored = []resource.StorageKey{m.ring("master-0")[0]}
	case resource.EtcdRestore:
		m.stored = slices.Clone(m.restores.Keys[inventory.ResourceSecrets])
	case resource.Orphan:
		if r.Was.Kind() != resource.KindEncryptionConfig {
			return record, false
		}
		delete(w.Host(host).Files, layout.EncryptionFile)
	default:
		return record, false
	}
	return record, true
}
