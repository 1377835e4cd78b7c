package provision

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// version names one desired state of an inventory.
type version string

// These versions have constants because the test code handles them specially.
const (
	bare     version = "bare"
	leaving  version = "leaving"
	founding version = "founding" // this version has only local files: CAs and the lock file
)

// The type desired describes what the hosts should have in one version of the test inventory. The
// second host gets only member.service and the static pod.
type desired struct {
	text        string   // content of the files that belong to no service
	member      string   // configuration of member.service
	program     string   // the release that member.service runs
	pod         string   // the manifest of a static pod
	certificate []string // name suffixes in the members' certificate
	keys        []string // keys for encryption at rest
	etcd        bool     // the hosts are etcd members
	restored    bool     // etcd is restored from a backup
	reset       bool     // the hosts are reset
}

var versions = map[version]desired{
	bare:                  {},
	"first":               {text: "first\n", member: "works 1\n", certificate: []string{""}},
	"second":              {text: "second\n", member: "works 2\n", certificate: []string{"", ".example.com"}},
	"second, broken":      {text: "second\n", member: "does not work\n", certificate: []string{"", ".example.com"}},
	leaving:               {},
	"static pod":          {pod: "works 1\n"},
	"another static pod":  {pod: "works 2\n"},
	"release 1":           {member: "works 1\n", program: "works 1\n", pod: "works 1\n"},
	"release 2":           {member: "works 2\n", program: "works 2\n", pod: "works 2\n"},
	"release 2, broken":   {member: "works 2\n", program: "does not work\n", pod: "works 1\n"},
	"old keys":            {pod: "works 1\n", certificate: []string{""}, keys: []string{"old"}},
	"new keys before old": {pod: "works 1\n", certificate: []string{"", ".example.com"}, keys: []string{"new", "old"}},
	"etcd":                {etcd: true},
	"restored etcd":       {etcd: true, restored: true},
	"reset":               {reset: true},
}

// scenario is a change into which faults are injected.
type scenario struct {
	name      string
	from, to  version
	upgrade   bool // the change is an upgrade, so binaries are transferred to all hosts before any service is updated
	rollsBack bool
}

var scenarios = []scenario{
	{name: "installation", from: bare, to: "first"},
	{name: "rolling update of files, certificates and services", from: "first", to: "second"},
	{name: "rollback of a broken configuration", from: "second", to: "second, broken", rollsBack: true},
	{name: "rolling update of static pods", from: "static pod", to: "another static pod"},
	{name: "upgrade of binaries, units and static pods", from: "release 1", to: "release 2", upgrade: true},
	{name: "rollback of a failed upgrade", from: "release 1", to: "release 2, broken", upgrade: true, rollsBack: true},
	{name: "rotation of keys and certificates", from: "old keys", to: "new keys before old"},
	{name: "removal of all resources", from: "second", to: leaving},
	{name: "restore from a backup", from: "etcd", to: "restored etcd"},
	{name: "reset of all hosts", from: "second", to: "reset"},
}

// describe replaces the fleet's steps with the steps that bring the hosts to version v.
func (f *testFleet) describe(t *testing.T, v version) {
	t.Helper()
	f.steps = nil
	if v == founding {
		f.describeWorkstation(t)
		return
	}
	w, known := versions[v]
	if !known {
		t.Fatalf("no version %q", v)
	}
	f.goal = nil
	switch {
	case w.restored:
		f.goal = func(p *plan.Plan) *plan.Plan {
			return p.Restore(resource.Snapshot{SHA256: resource.SHA256(faultBackup), Size: int64(len(faultBackup))})
		}
	case w.reset:
		f.goal = func(*plan.Plan) *plan.Plan { return plan.Dismantle(f.inventory, resource.Reset{}) }
	}
	f.inventory.Etcd.DataDir = faultEtcdData
	for i, host := range faultHosts {
		f.inventory.Hosts[i].Roles = nil
		if w.etcd {
			f.inventory.Hosts[i].Roles = []string{inventory.RoleEtcd}
			f.step(host, resource.Unit{Name: faultEtcd})
		}
		f.describeHost(t, host, w)
		w.text = ""
	}
}

// These constants describe etcd in scenarios that restore a backup. Each test host remaps etcd's
// data directory to a path below the host's own directory.
const (
	faultEtcd     = "etcd.service"
	faultEtcdData = "/etc/kubernetes/etcd"
	faultEtcdLog  = "/member/wal/0000000000000000-0000000000000000.wal"
)

var faultBackup = []byte("all that the cluster stored\n")

// faultEtcdutl is a fake etcdutl. It builds a data directory from the snapshot and from the
// write-ahead log that etcdBegins has prepared.
const faultEtcdutl = `mkdir -p "$5/member/wal"
cp "$HOST/bin/etcd.wal" "$5` + faultEtcdLog + `"
cp "$3" "$5/member/db"
`

// logOf returns the first record of an etcd write-ahead log, which holds the given cluster ID.
func logOf(t *testing.T, cluster uint64) []byte {
	t.Helper()
	metadata, err := proto.Marshal(&etcdserverpb.Metadata{NodeID: proto.Uint64(1), ClusterID: &cluster})
	if err != nil {
		t.Fatal(err)
	}
	record := append([]byte{1 << 3, 1, 3<<3 | 2, byte(len(metadata))}, metadata...) // protobuf fields 1 (type) and 3 (data)
	return append(binary.LittleEndian.AppendUint64(nil, uint64(len(record))), record...)
}

func writeLog(t *testing.T, file string, cluster uint64) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, logOf(t, cluster), 0o600); err != nil {
		t.Fatal(err)
	}
}

// keepsData checks that each host still has its etcd data from before the restore. It searches all
// backup directories, because a restore that was interrupted and repeated leaves two of them.
func (w *faultWorld) keepsData(t *testing.T, here string) {
	t.Helper()
	for name, h := range w.hosts {
		kept, err := filepath.Glob(h.path(faultEtcdData + "/member.before-*" + strings.TrimPrefix(faultEtcdLog, "/member")))
		if err != nil || !slices.ContainsFunc(kept, func(file string) bool { return bytes.Equal(logOf(t, 1), []byte(h.read(t, file))) }) {
			w.errorf(t, "%s: %s has lost its data from before the restore; found %q", here, name, kept)
		}
	}
}

// etcdBegins prepares a write-ahead log for each host's fake etcdutl. The log has the cluster ID
// that the planned restore will use.
func (f *testFleet) etcdBegins(t *testing.T, delta *plan.Delta) {
	t.Helper()
	for _, item := range delta.Items {
		if s, ok := item.Step.Resource.(resource.EtcdSnapshot); ok {
			writeLog(t, filepath.Join(f.hosts[item.Step.Host].bin, "etcd.wal"), s.ClusterID())
		}
	}
}

func (f *testFleet) describeHost(t *testing.T, host string, w desired) {
	t.Helper()
	h := f.hosts[host]
	root := resource.Ownership{Mode: 0o644, Owner: "root", Group: "root"}
	directory := f.step(host, resource.Directory{Path: h.path("/etc")})
	if w.text != "" {
		f.step(host, resource.File{Path: h.path("/etc/" + strings.TrimSpace(w.text) + ".conf"), Content: w.text, Ownership: root}, directory)
		f.step(host, resource.File{Path: h.path("/etc/both.conf"), Content: w.text, Ownership: root}, directory)
		f.step(host, resource.Block{Path: h.path("/etc/hosts"), Name: "kinstall", Content: w.text}, directory)
	}
	if w.keys != nil {
		f.step(host, resource.EncryptionConfig{Path: encryptionFile, Keyring: ring(w.keys...), Read: true}, directory)
	}
	var inputs []resource.Input
	var before []plan.StepID
	startedWith := func(r resource.Input) {
		inputs, before = append(inputs, r), append(before, f.step(host, r, directory))
	}
	if w.certificate != nil {
		var names []string
		for _, domain := range w.certificate {
			names = append(names, host+domain)
		}
		startedWith(resource.Certificate{
			Path: h.path("/etc/tls.crt"), KeyPath: h.path("/etc/tls.key"), Authority: "kubernetes", Issuer: f.authorities.Certificate("kubernetes"),
			CommonName: host, DNSNames: names, Server: true, Validity: 24 * time.Hour, RenewBefore: time.Hour,
		})
	}
	if w.pod != "" {
		r := resource.StaticPod{Name: faultPod, Node: host, Path: podManifest, Manifest: w.pod + resource.Placeholder + "\n", Inputs: slices.Clone(inputs)}
		f.add(plan.Step{Host: host, Resource: r, After: slices.Clone(before), Rollout: f.seen("apiserver", resource.Process{Host: host, Pod: faultPod})})
	}
	if w.program != "" {
		startedWith(resource.Artifact{
			Name: "member", Version: strings.TrimSpace(w.program), Location: releaseOf(w.program), SHA256: resource.SHA256([]byte(w.program)),
			Members: []resource.Member{{To: h.path("/usr/bin/member")}},
		})
	}
	if w.member != "" {
		startedWith(resource.File{Path: h.path("/etc/member.env"), Content: w.member, Ownership: root, Sensitive: true})
		r := resource.Unit{Name: memberUnit, Inputs: inputs}
		f.add(plan.Step{Host: host, Resource: r, After: before, Rollout: f.seen("etcd", resource.Process{Host: host, Unit: memberUnit})})
	}
}

// The method seen returns the settings for a rolling update whose only health check is that the
// given process is running.
func (f *testFleet) seen(group string, process resource.Process) *plan.Rollout {
	return &plan.Rollout{Group: group, After: []resource.Check{{Kind: resource.CheckProcess, Host: process.Host, Process: process}}}
}

// releaseOf returns the location of a program's release.
func releaseOf(program string) string { return "example.org/" + resource.SHA256([]byte(program))[:8] }

// The method releases writes the program of each inventory version to a local file, and returns a
// release source that serves these files.
func (f *testFleet) releases(t *testing.T) *localReleases {
	t.Helper()
	dir := filepath.Join(filepath.Dir(f.inventory.PKI.Dir), "releases")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	r := &localReleases{files: map[string]string{}}
	for _, w := range versions {
		if w.program == "" {
			continue
		}
		file := filepath.Join(dir, filepath.Base(releaseOf(w.program)))
		r.files[releaseOf(w.program)] = file
		if found, _ := os.ReadFile(file); !bytes.Equal(found, []byte(w.program)) {
			if err := os.WriteFile(file, []byte(w.program), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return r
}
