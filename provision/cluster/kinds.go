package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
)

// ErrNoKind means that the API server does not serve a Kubernetes kind, for example because its CRD
// is not installed yet.
var ErrNoKind = errors.New("the API server has no such kind")

// The type kinds maps Kubernetes kinds, such as Deployment, to their API resources. It discovers
// each API group only when the group is first needed, so an unavailable aggregated API does not
// affect the other groups.
type kinds struct {
	client rest.Interface

	mu     sync.Mutex
	groups map[schema.GroupVersion][]metav1.APIResource
}

// find returns the API resource for a Kubernetes kind, and whether the resource is namespaced.
func (k *kinds) find(ctx context.Context, kind schema.GroupVersionKind) (where schema.GroupVersionResource, namespaced bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	group := kind.GroupVersion()
	if r, ok := lookUp(k.groups[group], kind.Kind); ok {
		return group.WithResource(r.Name), r.Namespaced, nil
	}
	// The kind is not in the cache. Query the group even if it was cached, because a CRD may have
	// been created since then.
	resources, err := k.read(ctx, group)
	if err != nil {
		return where, false, err
	}
	k.groups[group] = resources
	r, ok := lookUp(resources, kind.Kind)
	if !ok {
		return where, false, fmt.Errorf("%s %s: %w", group, kind.Kind, ErrNoKind)
	}
	return group.WithResource(r.Name), r.Namespaced, nil
}

// lookUp finds the API resource for a Kubernetes kind. It skips subresources, whose names contain a
// slash.
func lookUp(resources []metav1.APIResource, kind string) (metav1.APIResource, bool) {
	for _, r := range resources {
		if r.Kind == kind && !strings.Contains(r.Name, "/") {
			return r, true
		}
	}
	return metav1.APIResource{}, false
}

// read returns the resources of an API group. An unknown group has none.
func (k *kinds) read(ctx context.Context, group schema.GroupVersion) ([]metav1.APIResource, error) {
	path := "/apis/" + group.String()
	if group.Group == "" {
		path = "/api/" + group.Version
	}
	data, err := k.client.Get().AbsPath(path).SetHeader("Accept", "application/json").DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("kinds of %s: %w", group, err)
	}
	list := metav1.APIResourceList{}
	if err := json.Unmarshal(data, &list); err != nil {
		return nil, fmt.Errorf("kinds of %s: %w", group, err)
	}
	return list.APIResources, nil
}

// The method served finds an API version in which the server offers the given group and kind, and
// returns the kind with that version. It returns ErrNoKind if there is no such version.
func (k *kinds) served(ctx context.Context, kind schema.GroupVersionKind) (schema.GroupVersionKind, error) {
	var group metav1.APIGroup
	data, err := k.client.Get().AbsPath("/apis", kind.Group).SetHeader("Accept", "application/json").DoRaw(ctx)
	if err == nil {
		err = json.Unmarshal(data, &group)
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return kind, fmt.Errorf("versions of %s: %w", kind.Group, err)
	}
	for _, version := range group.Versions {
		kind.Version = version.Version
		if _, _, err := k.find(ctx, kind); !errors.Is(err, ErrNoKind) {
			return kind, err
		}
	}
	return kind, ErrNoKind
}
