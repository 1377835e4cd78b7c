package archive

import (
	"bytes"
	"crypto/aes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"hash/fnv"
	"io"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/storage/value"
	aestransformer "k8s.io/apiserver/pkg/storage/value/encrypt/aes"
	"k8s.io/apiserver/pkg/storage/value/encrypt/secretbox"

	"github.com/kinstall/kinstall/plan/resource"
)

const testPageSize = 512

type boltEntry struct {
	flags      uint32
	key, value []byte
}

func boltLeaf(entries ...boltEntry) []byte {
	page := make([]byte, pageHeaderSize+len(entries)*elementSize)
	le.PutUint16(page[8:], leafPage)
	le.PutUint16(page[10:], uint16(len(entries)))
	for i, e := range entries {
		at := pageHeaderSize + i*elementSize
		for j, n := range []int{int(e.flags), len(page) - at, len(e.key), len(e.value)} {
			le.PutUint32(page[at+4*j:], uint32(n))
		}
		page = slices.Concat(page, e.key, e.value)
	}
	return page
}

// snapshotWith builds an etcd snapshot with one leaf page for each revision, the newest first. A
// revision with a nil value marks a deleted key. Snapshots that a real etcd wrote are tested in the
// lab tests.
func snapshotWith(t *testing.T, revisions ...*mvccpb.KeyValue) []byte {
	t.Helper()
	file := make([]byte, 2*testPageSize)
	add := func(page []byte) uint64 {
		id, overflow := uint64(len(file)/testPageSize), (len(page)-1)/testPageSize
		le.PutUint64(page, id)
		le.PutUint32(page[12:], uint32(overflow))
		file = slices.Concat(file, page, make([]byte, (overflow+1)*testPageSize-len(page)))
		return id
	}
	branch := make([]byte, pageHeaderSize+len(revisions)*elementSize)
	le.PutUint16(branch[8:], branchPage)
	le.PutUint16(branch[10:], uint16(len(revisions)))
	for i, kv := range slices.Backward(revisions) {
		key := append(binary.BigEndian.AppendUint64(nil, uint64(i+1)), "_\x00\x00\x00\x00\x00\x00\x00\x00"...)
		if kv.Value == nil {
			key = append(key, 't')
		}
		data, err := proto.Marshal(kv)
		if err != nil {
			t.Fatal(err)
		}
		le.PutUint64(branch[pageHeaderSize+i*elementSize+8:], add(boltLeaf(boltEntry{0, key, data})))
	}
	inline := append(make([]byte, bucketHeaderSize), boltLeaf(boltEntry{0, []byte("clusterVersion"), []byte("3.6.0")})...)
	keys := le.AppendUint64(le.AppendUint64(nil, add(branch)), 0)
	roots := []uint64{add(boltLeaf()), add(boltLeaf(boltEntry{bucketElement, []byte("cluster"), inline}, boltEntry{bucketElement, []byte("key"), keys}))}
	// Write both bbolt meta pages. The first is outdated and points to an empty root, so the reader
	// must choose the second.
	for i, root := range roots {
		meta := file[i*testPageSize+pageHeaderSize:]
		le.PutUint32(meta, boltMagic)
		le.PutUint32(meta[4:], boltVersion)
		le.PutUint32(meta[8:], testPageSize)
		le.PutUint64(meta[16:], root)
		le.PutUint64(meta[48:], uint64(i))
		sum := fnv.New64a()
		sum.Write(meta[:56])
		le.PutUint64(meta[56:], sum.Sum64())
	}
	return file
}

func withChecksum(file []byte) []byte {
	sum := sha256.Sum256(file)
	return slices.Concat(file, sum[:])
}

// testKeys is a pki directory with encryption keys and a service account key.
type testKeys map[string][]byte

func (k testKeys) EncryptionKey(name string) ([]byte, error) {
	if k[name] == nil {
		return nil, fs.ErrNotExist
	}
	return k[name], nil
}

func (testKeys) Bytes(string, resource.Part) ([]byte, error) {
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: []byte("current")}), nil
}

// The function stored returns an object as the API server would store it in etcd. It encodes and
// encrypts the object with the API server's own code.
func stored(t *testing.T, path string, object interface{ Marshal() ([]byte, error) }, key resource.StorageKey, secret []byte) *mvccpb.KeyValue {
	t.Helper()
	raw, err := object.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	data, err := (&runtime.Unknown{Raw: raw}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	data = append([]byte(resource.ProtobufMagic), data...)
	switch key.Provider {
	case "secretbox":
		data, err = secretbox.NewSecretboxTransformer([32]byte(secret)).TransformToStorage(t.Context(), data, value.DefaultContext(nil))
	case "aescbc":
		block, _ := aes.NewCipher(secret)
		data, err = aestransformer.NewCBCTransformer(block).TransformToStorage(t.Context(), data, value.DefaultContext(nil))
	}
	if err != nil {
		t.Fatal(err)
	}
	return &mvccpb.KeyValue{Key: []byte(registry + path), Value: append([]byte(key.Prefix()), data...)}
}

func TestContents(t *testing.T) {
	right, wrong := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 32)
	key := func(provider, name string, secret []byte) resource.StorageKey {
		k := resource.StorageKey{Provider: provider, Name: name}
		if secret != nil {
			k.Fingerprint = resource.Fingerprint(secret)
		}
		return k
	}
	token := func(signer string) *corev1.Secret {
		id := sha256.Sum256([]byte(signer))
		header := base64.RawURLEncoding.EncodeToString([]byte(`{"kid":"` + base64.RawURLEncoding.EncodeToString(id[:]) + `"}`))
		return &corev1.Secret{Type: corev1.SecretTypeServiceAccountToken, Data: map[string][]byte{"token": []byte(header + ".claims.signature")}}
	}
	plain, large := resource.InTheClear(), &corev1.Secret{Data: map[string][]byte{"a": make([]byte, 3*testPageSize)}}
	snapshot := withChecksum(snapshotWith(t,
		stored(t, "secrets/a/rewritten", large, key("secretbox", "ancient", nil), wrong),
		stored(t, "secrets/a/rewritten", large, key("secretbox", "one", nil), right),
		stored(t, "secrets/b/deleted", large, plain, nil),
		&mvccpb.KeyValue{Key: []byte(registry + "secrets/b/deleted")},
		stored(t, "secrets/c/same-name", large, key("secretbox", "one", nil), wrong),
		stored(t, "secrets/d/same-name", large, key("aescbc", "one", nil), wrong),
		stored(t, "secrets/e/lost", large, key("secretbox", "lost", nil), right),
		stored(t, "secrets/f/kms", large, key("kms", "vault", nil), nil),
		stored(t, "secrets/g/valid", token("current"), key("secretbox", "one", nil), right),
		stored(t, "secrets/g/invalid", token("retired"), key("secretbox", "one", nil), right),
		stored(t, "configmaps/kube-system/kube-root-ca.crt", &corev1.ConfigMap{Data: map[string]string{"ca.crt": "the CA"}}, key("aescbc", "one", nil), right),
		stored(t, "minions/emei", &corev1.Node{Status: corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{KubeletVersion: "v1.35.4"}}}, plain, nil),
		stored(t, "pods/kube-system/kube-apiserver-emei", &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{corev1.MirrorPodAnnotationKey: "hash"}},
			Spec:       corev1.PodSpec{Containers: []corev1.Container{{Image: "mirror.example:5000/kube-apiserver:v1.36.3"}}},
		}, plain, nil),
	))
	want := &resource.SnapshotContents{
		Keys: resource.Keyring{
			"secrets":    {key("secretbox", "one", right), key("secretbox", "one", nil), key("aescbc", "one", nil), key("secretbox", "lost", nil), key("kms", "vault", nil)},
			"configmaps": {key("aescbc", "one", right)},
		},
		CAs:           map[string][]byte{"kubernetes": []byte("the CA")},
		InvalidTokens: []string{"g/invalid"}, KubernetesVersion: "1.36.3", EtcdVersion: "3.6.0", Nodes: []string{"emei"},
	}
	for name, content := range map[string][]byte{"snapshot": snapshot, "archive": written(t, "sesame", snapshot)} {
		a, err := open(t, name, content, "sesame")
		if err != nil {
			t.Fatal(err)
		}
		got, err := a.Contents(testKeys{"one": right})
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got):\n%s", name, err, diff)
		}
	}
}

// Contents must handle a damaged database that has a valid checksum. Such a file can exist because
// `restore -from` computes the checksum from whatever data is on a member's disk.
func TestContentsOfDamagedDatabase(t *testing.T) {
	file := snapshotWith(t, stored(t, "secrets/a/b", &corev1.Secret{}, resource.InTheClear(), nil))
	// Corrupt each byte, one at a time. The reader must not panic.
	for at := range file {
		damaged := bytes.Clone(file)
		damaged[at] ^= 0xff
		s := scanner{keys: testKeys{}, objects: map[string]object{}}
		_ = (&boltReader{open: streamOf(damaged), size: int64(len(damaged)), visit: s.visit}).read()
	}
	clear(file[2*testPageSize:])
	a, err := open(t, "zeros.db", withChecksum(file), "")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Contents(testKeys{}); !errors.As(err, new(*Error)) || !strings.Contains(err.Error(), "the database is damaged") {
		t.Errorf("got %v", err)
	}
}

func streamOf(content []byte) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }
}
