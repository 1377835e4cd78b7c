package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
)

const (
	// registry is the etcd key prefix of Kubernetes objects.
	registry = "/registry/"
	// rewritePage is how many objects are listed at a time.
	rewritePage = 500
	// parallelRewrites limits how many objects are rewritten concurrently.
	parallelRewrites = 8
)

// StoredObjects reports which keys encrypt the objects of an API resource, such as "secrets", in
// etcd.
func StoredObjects(ctx context.Context, members []Member, tlsConfig *tls.Config, name string) (fact.Stored, error) {
	return VerifyStoredObjects(ctx, members, tlsConfig, name, func(string) ([]byte, error) { return nil, resource.ErrNoSecret })
}

// VerifyStoredObjects is like StoredObjects, but also checks the local encryption keys. If the
// local key with the right name can't decrypt a stored object, it sets WrongKey in the result.
//
// It does not download every object. An encrypted value starts with the name of its key, so etcd is
// asked to sort each page by value and return only the first and last value. Sorting one page at a
// time limits etcd's memory use.
func VerifyStoredObjects(ctx context.Context, members []Member, tlsConfig *tls.Config, name string, secrets func(name string) ([]byte, error)) (fact.Stored, error) {
	prefix := registry + name + "/"
	var found fact.Stored
	var prefixes []string
	for page := (storedPage{next: []byte(prefix)}); page.next != nil; {
		err := onFirstMember(ctx, members, tlsConfig, func(ctx context.Context, conn *grpc.ClientConn) error {
			return page.advance(ctx, pb.NewKVClient(conn), prefixRangeEnd(prefix))
		})
		if err != nil {
			return fact.Stored{}, fmt.Errorf("check how %s are encrypted in etcd: %w", name, err)
		}
		found.Count += page.count
		for _, value := range page.extremes {
			prefixes = append(prefixes, storedPrefix(value))
			key := resource.KeyOf(value)
			if secret, err := secrets(key.Name); err == nil && key.Secret() {
				if _, ok := key.Decrypt(secret, value); !ok {
					found.WrongKey = key.Prefix()
				}
			}
		}
	}
	if len(prefixes) > 0 {
		found.First, found.Last = slices.Min(prefixes), slices.Max(prefixes)
	}
	return found, nil
}

// storedPage is a range of consecutive keys in etcd.
type storedPage struct {
	count    int64
	extremes [][]byte // the smallest and the largest value
	revision int64    // the etcd revision at which all pages are read
	next     []byte   // where the next page starts; nil after the last page
}

// advance reads the next page. After an error, the page is unchanged.
func (p *storedPage) advance(ctx context.Context, kv pb.KVClient, end []byte) error {
	keys, err := kv.Range(ctx, &pb.RangeRequest{Key: p.next, RangeEnd: end, KeysOnly: true, Limit: rewritePage, Revision: p.revision})
	if err != nil {
		return err
	}
	page := storedPage{count: int64(len(keys.Kvs)), revision: cmp.Or(p.revision, keys.GetHeader().GetRevision())}
	if keys.More && page.count > 0 {
		end = slices.Concat(keys.Kvs[page.count-1].Key, []byte{0})
		page.next = end
	}
	for _, order := range []pb.RangeRequest_SortOrder{pb.RangeRequest_ASCEND, pb.RangeRequest_DESCEND} {
		sorted, err := kv.Range(ctx, &pb.RangeRequest{Key: p.next, RangeEnd: end, Limit: 1, SortTarget: pb.RangeRequest_VALUE, SortOrder: order, Revision: page.revision})
		if err != nil {
			return err
		}
		for _, entry := range sorted.Kvs {
			page.extremes = append(page.extremes, entry.Value)
		}
	}
	*p = page
	return nil
}

// storedPrefix returns the start of an etcd value, which shows whether the value is encrypted and
// with which key. See fact.Stored for the possible results.
func storedPrefix(value []byte) string {
	if len(value) > 0 && value[0] == '{' {
		return "{"
	}
	if !strings.HasPrefix(string(value[:min(len(value), len(fact.EncryptedPrefix))]), fact.EncryptedPrefix) {
		return ""
	}
	const parts = 5 // the prefix has the form k8s:enc:PROVIDER:VERSION:NAME:
	end := 0
	for range parts {
		next := strings.IndexByte(string(value[end:min(len(value), end+300)]), ':')
		if next < 0 {
			return fact.EncryptedPrefix
		}
		end += next + 1
	}
	return string(value[:end])
}

// Rewrite re-encrypts all objects of a core API resource with the current encryption key. It sends
// an empty patch for each object. The API server then stores the object again, unless the object
// already uses the current key. The objects' contents never leave the cluster.
func (c *Client) Rewrite(ctx context.Context, resource string, report func(string)) error {
	all := c.metadata.Resource(schema.GroupVersionResource{Version: "v1", Resource: resource})
	from, done := "", 0
	for {
		var page *metav1.PartialObjectMetadataList
		err := retryRequest(ctx, "list "+resource, nil, 0, func(ctx context.Context) (err error) {
			page, err = all.List(ctx, metav1.ListOptions{Limit: rewritePage, Continue: from})
			return err
		})
		if apierrors.IsResourceExpired(err) && from != "" {
			from, done = "", 0 // start over; the API server skips objects that are already rewritten
			continue
		}
		if err != nil {
			return err
		}
		if err := rewritePageOf(ctx, all, resource, page); err != nil {
			return err
		}
		done += len(page.Items)
		total := int64(done)
		if page.RemainingItemCount != nil {
			total += *page.RemainingItemCount
		}
		report(fmt.Sprintf("%d of %d %s rewritten", done, total, resource))
		if from = page.Continue; from == "" {
			return nil
		}
	}
}

func rewritePageOf(ctx context.Context, all metadata.Getter, resource string, page *metav1.PartialObjectMetadataList) error {
	group, groupCtx := panics.WithContext(ctx)
	group.SetLimit(parallelRewrites)
	for i := range page.Items {
		object := &page.Items[i]
		group.Go(func() error {
			name := object.Namespace + "/" + object.Name
			return retryRequest(groupCtx, fmt.Sprintf("rewrite %s %s", resource, name), nil, 0, func(ctx context.Context) error {
				_, err := all.Namespace(object.Namespace).Patch(ctx, object.Name, types.MergePatchType, []byte("{}"), metav1.PatchOptions{FieldManager: FieldManager})
				if apierrors.IsNotFound(err) {
					return nil
				}
				return err
			})
		})
	}
	return group.Wait()
}

// Metrics that show which encryption configuration an API server has loaded. metricRead exists
// since Kubernetes 1.34.
const (
	metricRead    = "apiserver_encryption_config_controller_last_config_info"
	metricReloads = "apiserver_encryption_config_controller_automatic_reload_last_timestamp_seconds"
	metricStart   = "process_start_time_seconds"
)

// ErrNotRead means that an API server has not loaded its current encryption configuration yet.
var ErrNotRead = errors.New("the API server has not read it yet")

// HasRead returns nil if an API server has loaded the encryption configuration with the given
// digest. The since parameter is the time, by the host's clock, at which the configuration file was
// written. It is needed for API servers that report only the time of their last reload, and no
// digest.
func (i Instance) HasRead(ctx context.Context, digest string, since time.Time) error {
	metrics, err := i.metrics(ctx, metricRead, metricReloads, metricStart)
	if err != nil {
		return err
	}
	return hasRead(metrics, digest, since)
}

func hasRead(metrics []metric, digest string, since time.Time) error {
	hash, later, refused := "", false, false
	for _, m := range metrics {
		after := time.UnixMilli(int64(m.value * 1000)).After(since)
		switch {
		case m.name == metricRead:
			hash = m.labels["hash"]
		case m.labels["status"] == "failure":
			refused = refused || after
		default:
			later = later || after
		}
	}
	switch {
	case hash == "sha256:"+digest, hash == "" && later:
		return nil
	case refused:
		return fmt.Errorf("%w, and an attempt failed: see its log for the reason", ErrNotRead)
	}
	return ErrNotRead
}
