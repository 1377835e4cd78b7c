package archive

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/inventory"
	"github.com/kinstall/kinstall/plan/resource"
)

// Keys gives access to the current pki directory.
type Keys interface {
	// EncryptionKey returns the secret of an encryption key, or an error if there is none.
	EncryptionKey(name string) ([]byte, error)
	// Bytes returns one file, such as the certificate or the public key, of a CA or of the service
	// account key pair.
	Bytes(name string, part resource.Part) ([]byte, error)
}

// publicFiles maps the public files of a pki directory to the names of their CAs and keys.
var publicFiles = map[string]string{
	"kubernetes-ca.crt":   plan.AuthorityKubernetes,
	"etcd-ca.crt":         plan.AuthorityEtcd,
	"front-proxy-ca.crt":  plan.AuthorityFrontProxy,
	"service-account.pub": plan.AuthorityServiceAccount,
}

// The etcd keys of the objects from which a cluster's CAs and Kubernetes version can be read.
const (
	registry        = "/registry/"
	rootCAKey       = registry + "configmaps/kube-system/kube-root-ca.crt"
	frontProxyCAKey = registry + "configmaps/kube-system/extension-apiserver-authentication"
	apiServerPods   = registry + "pods/kube-system/kube-apiserver-"
	nodes           = registry + "minions/"
)

// Contents reads the snapshot and returns the encryption keys, CAs and versions that its data
// depends on. It decrypts every encrypted object in memory, to verify that the local encryption key
// is the right one. The result is nil if the database has an unknown format. If the database is
// damaged, the error is an *Error.
func (a *Archive) Contents(keys Keys) (*resource.SnapshotContents, error) {
	s := scanner{keys: keys, objects: map[string]object{}}
	err := (&boltReader{open: a.Snapshot, size: a.Size, visit: s.visit}).read()
	switch {
	case errors.Is(err, errUnknownFormat):
		return nil, nil
	case errors.Is(err, errDamaged):
		return nil, a.problem(fmt.Sprintf("can't be restored: %v", err), "use another backup, or the data of another etcd member; nothing was changed")
	case err != nil:
		return nil, err
	}
	contents := &resource.SnapshotContents{Keys: resource.Keyring{}, CAs: map[string][]byte{}, EtcdVersion: cmp.Or(s.etcdVersion, a.EtcdVersion)}
	for name, content := range *a.public {
		if name == plan.AuthorityServiceAccount {
			contents.ServiceAccountKey = resource.SHA256(content)
		} else {
			contents.CAs[name] = content
		}
	}
	s.summarize(contents)
	return contents, nil
}

// scanner collects the newest revision of each Secret, ConfigMap, Node and API server pod in a
// snapshot.
type scanner struct {
	keys        Keys
	objects     map[string]object // by etcd key
	etcdVersion string
}

// The type object summarizes one revision of a stored object.
type object struct {
	revision string // big-endian, so comparing the strings compares the revisions
	deleted  bool
	key      resource.StorageKey
	// detail is the value that was extracted from the object. Depending on the object, it is a CA
	// bundle, a Kubernetes version, or the ID of the key that signed a service account token.
	detail string
}

func (s *scanner) visit(bucket string, key, value []byte) error {
	if bucket == "cluster" && string(key) == "clusterVersion" {
		s.etcdVersion = string(value)
	}
	if bucket != "key" {
		return nil
	}
	var kv mvccpb.KeyValue
	if err := proto.Unmarshal(value, &kv); err != nil {
		return errDamaged
	}
	name := string(kv.Key)
	relevant := encryptable(name) != "" || strings.HasPrefix(name, apiServerPods) || strings.HasPrefix(name, nodes)
	if !relevant || s.objects[name].revision > string(key) {
		return nil
	}
	const revisionSize = 17 // the key of a deletion marker (tombstone) is one byte longer
	o := object{revision: string(key), deleted: len(key) > revisionSize, key: resource.KeyOf(kv.Value)}
	var secret []byte
	if o.key.Secret() {
		secret, _ = s.keys.EncryptionKey(o.key.Name) // ignore the error: the plan reports a missing key
	}
	if plain, ok := o.key.Decrypt(secret, kv.Value); ok {
		o.detail = detailOf(name, plain)
		if o.key.Secret() {
			o.key.Fingerprint = resource.Fingerprint(secret)
		}
	}
	s.objects[name] = o
	return nil
}

// encryptable returns "secrets" or "configmaps" if the etcd key belongs to one of these resources,
// which kinstall can encrypt. Otherwise it returns "".
func encryptable(key string) string {
	for _, name := range []string{inventory.ResourceSecrets, inventory.ResourceConfigMaps} {
		if strings.HasPrefix(key, registry+name+"/") {
			return name
		}
	}
	return ""
}

// detailOf extracts the CA bundle, Kubernetes version or token signing key ID from a decrypted
// object. It returns "" if the object has none of these.
func detailOf(key string, value []byte) string {
	switch {
	case key == rootCAKey:
		return decode[corev1.ConfigMap](value).Data["ca.crt"]
	case key == frontProxyCAKey:
		return decode[corev1.ConfigMap](value).Data["requestheader-client-ca-file"]
	case strings.HasPrefix(key, nodes):
		// A kubelet's version is a lower bound for the cluster's version, because no kubelet is
		// newer than the API servers.
		return decode[corev1.Node](value).Status.NodeInfo.KubeletVersion
	case strings.HasPrefix(key, apiServerPods):
		if pod := decode[corev1.Pod](value); pod.Annotations[corev1.MirrorPodAnnotationKey] != "" && len(pod.Spec.Containers) > 0 {
			image := pod.Spec.Containers[0].Image
			return image[strings.LastIndexByte(image, ':')+1:]
		}
	case encryptable(key) == inventory.ResourceSecrets:
		if secret := decode[corev1.Secret](value); secret.Type == corev1.SecretTypeServiceAccountToken {
			return signingKeyID(secret.Data[corev1.ServiceAccountTokenKey])
		}
	}
	return ""
}

// decode decodes a stored Kubernetes object. It returns an empty object if decoding fails.
func decode[T any, P interface {
	*T
	Unmarshal([]byte) error
}](value []byte) T {
	var object, empty T
	var envelope runtime.Unknown
	if data, ok := bytes.CutPrefix(value, []byte(resource.ProtobufMagic)); !ok {
		if json.Unmarshal(value, &object) != nil {
			return empty
		}
	} else if envelope.Unmarshal(data) != nil || P(&object).Unmarshal(envelope.Raw) != nil {
		return empty
	}
	return object
}

// signingKeyID returns the "kid" in the header of a JSON Web Token, or "".
func signingKeyID(token []byte) string {
	encoded, _, _ := bytes.Cut(token, []byte("."))
	var header struct {
		KeyID string `json:"kid"`
	}
	if text, err := base64.RawURLEncoding.DecodeString(string(encoded)); err != nil || json.Unmarshal(text, &header) != nil {
		return ""
	}
	return header.KeyID
}

// currentKeyIDs returns the IDs that API servers derive from the public service account keys.
func (s *scanner) currentKeyIDs() []string {
	public, _ := s.keys.Bytes(plan.AuthorityServiceAccount, resource.PartPublicKey) // without a key, no token is valid
	var ids []string
	for block, rest := pem.Decode(public); block != nil; block, rest = pem.Decode(rest) {
		sum := sha256.Sum256(block.Bytes)
		ids = append(ids, base64.RawURLEncoding.EncodeToString(sum[:]))
	}
	return ids
}

// summarize adds the encryption keys, CAs, version and invalid tokens of the scanned objects to the
// contents parameter. A CA found in the snapshot replaces the CA from the archive's files. In an
// archive for `restore -undo`, those files are newer than the snapshot and may not match it.
func (s *scanner) summarize(contents *resource.SnapshotContents) {
	current := s.currentKeyIDs()
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		o, kind := s.objects[name], encryptable(name)
		if o.deleted {
			continue
		}
		if kind != "" && !slices.Contains(contents.Keys[kind], o.key) {
			contents.Keys[kind] = append(contents.Keys[kind], o.key)
		}
		if node, ok := strings.CutPrefix(name, nodes); ok {
			contents.Nodes = append(contents.Nodes, node)
		}
		switch {
		case o.detail == "":
		case name == rootCAKey:
			contents.CAs[plan.AuthorityKubernetes] = []byte(o.detail)
		case name == frontProxyCAKey:
			contents.CAs[plan.AuthorityFrontProxy] = []byte(o.detail)
		case kind == inventory.ResourceSecrets:
			if !slices.Contains(current, o.detail) {
				contents.InvalidTokens = append(contents.InvalidTokens, strings.TrimPrefix(name, registry+kind+"/"))
			}
		default:
			contents.KubernetesVersion = newer(contents.KubernetesVersion, o.detail)
		}
	}
}

// The function newer compares a version such as "1.36.2" with a tag such as "v1.36.3", and returns
// the newer version. It ignores a tag that has another format.
func newer(version, tag string) string {
	found, tagged := strings.CutPrefix(tag, "v")
	if !inventory.IsVersion(found) {
		found, _, _ = strings.Cut(strings.ReplaceAll(found, "+", "-"), "-") // drop a vendor's suffix
	}
	if tagged && inventory.IsVersion(found) && (version == "" || inventory.CompareVersions(found, version) > 0) {
		return found
	}
	return version
}
