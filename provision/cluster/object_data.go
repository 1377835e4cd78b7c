package cluster

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/internal/helm"
)

var claimsResource = corev1.SchemeGroupVersion.WithResource("persistentvolumeclaims")

func claimTitle(claim corev1.PersistentVolumeClaim) string {
	title := "PersistentVolumeClaim " + claim.Namespace + "/" + claim.Name
	if claim.Spec.VolumeName != "" {
		title += " (volume " + claim.Spec.VolumeName + ")"
	}
	return title
}

// ordinalOf returns the number of the StatefulSet's pod that a claim belongs to.
func ordinalOf(claim corev1.PersistentVolumeClaim, set *appsv1.StatefulSet) (int, bool) {
	for _, template := range set.Spec.VolumeClaimTemplates {
		number, found := strings.CutPrefix(claim.Name, template.Name+"-"+set.Name+"-")
		if ordinal, err := strconv.Atoi(number); found && err == nil && claim.Namespace == set.Namespace {
			return ordinal, true
		}
	}
	return 0, false
}

func hasOrdinal(set *appsv1.StatefulSet, ordinal int) bool {
	if set.Spec.Ordinals != nil {
		ordinal -= int(set.Spec.Ordinals.Start)
	}
	return ordinal >= 0 && set.Spec.Replicas != nil && ordinal < int(*set.Spec.Replicas)
}

// deletedVolumes returns the volumes that a controller deletes if an object changes as planned.
func (c *Client) deletedVolumes(ctx context.Context, live, planned *unstructured.Unstructured) ([]string, error) {
	field := func(o *unstructured.Unstructured, path ...string) string {
		value, _, _ := unstructured.NestedString(o.Object, path...)
		return value
	}
	if live.GetKind() == "PersistentVolume" && field(planned, "spec", "persistentVolumeReclaimPolicy") == "Delete" && field(live, "status", "phase") == "Released" {
		return []string{"PersistentVolume " + live.GetName()}, nil
	}
	if live.GroupVersionKind() != appsv1.SchemeGroupVersion.WithKind("StatefulSet") || field(planned, "spec", "persistentVolumeClaimRetentionPolicy", "whenScaled") != "Delete" {
		return nil, nil
	}
	var before, after appsv1.StatefulSet
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(live.Object, &before) // can't fail, because the API server has validated both
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(planned.Object, &after)
	claims, err := listAs[corev1.PersistentVolumeClaim](ctx, c, claimsResource, live.GetNamespace(), metav1.ListOptions{})
	var deleted []string
	for _, claim := range claims {
		if ordinal, ok := ordinalOf(claim, &before); ok && hasOrdinal(&before, ordinal) && !hasOrdinal(&after, ordinal) {
			deleted = append(deleted, claimTitle(claim))
		}
	}
	return deleted, err
}

// dataKinds are the kinds besides claims whose owners kinstall looks up.
var dataKinds = []schema.GroupVersionKind{
	{Version: "v1", Kind: "Secret"}, {Version: "v1", Kind: "PersistentVolume"}, {Version: "v1", Kind: "Namespace"},
	{Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition"},
	{Group: "snapshot.storage.k8s.io", Version: "v1", Kind: "VolumeSnapshot"},
}

// ownerGraph builds fact.Dependents.
type ownerGraph struct {
	*Client
	fact.Dependents
	visited map[string]bool
}

// dependents lists the objects that hold data, and follows their owner references upwards. Searching
// downwards from a deleted object would have to list every resource of the cluster.
func (c *Client) dependents(ctx context.Context) fact.Dependents {
	g := ownerGraph{c, fact.Dependents{Owners: map[string][]string{}, Data: map[string]string{}}, map[string]bool{}}
	if err := g.build(ctx); err != nil {
		g.Failed = err.Error()
	}
	return g.Dependents
}

func (g *ownerGraph) build(ctx context.Context) error {
	claims, err := listAs[corev1.PersistentVolumeClaim](ctx, g.Client, claimsResource, "", metav1.ListOptions{})
	if err != nil {
		return err
	}
	sets, err := listAs[appsv1.StatefulSet](ctx, g.Client, appsv1.SchemeGroupVersion.WithResource("statefulsets"), "", metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, claim := range claims {
		for _, set := range sets { // the controller may not have set this reference yet
			if policy := set.Spec.PersistentVolumeClaimRetentionPolicy; policy != nil && policy.WhenDeleted == appsv1.DeletePersistentVolumeClaimRetentionPolicyType {
				if _, ok := ordinalOf(claim, &set); ok {
					claim.OwnerReferences = append(claim.OwnerReferences, metav1.OwnerReference{APIVersion: "apps/v1", Kind: "StatefulSet", Name: set.Name, UID: set.UID})
				}
			}
		}
		g.add(ctx, &claim, claimTitle(claim))
	}
	for _, kind := range dataKinds {
		where, _, err := g.kinds.find(ctx, kind)
		if errors.Is(err, ErrNoKind) {
			continue
		} else if err != nil {
			return err
		}
		list, err := g.metadata.Resource(where).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, o := range list.Items {
			g.add(ctx, &o, resource.Object{Kind: kind.Kind, Namespace: o.Namespace, Name: o.Name}.Title())
		}
	}
	return nil
}

// add adds an object and its direct and indirect owners. The title is "" if the object has no data.
func (g *ownerGraph) add(ctx context.Context, o metav1.Object, title string) {
	uid := string(o.GetUID())
	if len(o.GetOwnerReferences()) > 0 && title != "" {
		g.Data[uid] = title
	}
	for _, reference := range o.GetOwnerReferences() {
		g.Owners[uid] = append(g.Owners[uid], string(reference.UID))
		if g.visited[string(reference.UID)] {
			continue
		}
		g.visited[string(reference.UID)] = true
		at := resource.Object{APIVersion: reference.APIVersion, Kind: reference.Kind, Namespace: o.GetNamespace(), Name: reference.Name}
		switch _, owner, err := g.resolve(ctx, at.ID()); {
		case err != nil:
			g.Failed = fmt.Sprintf("%s: %v", at.Title(), err)
		case owner != nil && at.HoldsData():
			g.add(ctx, owner, identify(owner).Title())
		case owner != nil:
			g.add(ctx, owner, "")
		}
	}
}

// replacedByHooks returns the existing objects with data that an operation's hooks replace, by UID.
// Helm deletes the object of a hook's previous run before it runs the hook again.
func (c *Client) replacedByHooks(ctx context.Context, r *Release, p *helm.Plan) (map[string]string, error) {
	replaced, scoped := map[string]string{}, c.scopes(ctx, p)
	for _, hook := range p.HooksToRun {
		at := r.locate(hook.Stable(), scoped)
		if !at.HoldsData() || at.Kind == "CustomResourceDefinition" { // Helm never deletes a CRD that is a hook
			continue
		}
		_, live, err := c.resolve(ctx, at.ID())
		if err != nil {
			return nil, fmt.Errorf("hook %s: %w", at.Title(), err)
		}
		if live != nil && (at.Kind != "Secret" || !sameSecretData(hook.Stable(), live)) {
			replaced[string(live.GetUID())] = identify(live).Title()
		}
	}
	return replaced, nil
}

// sameSecretData reports whether a wanted Secret has all values of the live one.
func sameSecretData(want, live *unstructured.Unstructured) bool {
	data := map[string]string{}
	encoded, _, _ := unstructured.NestedStringMap(want.Object, "data")
	maps.Copy(data, encoded)
	plain, _, _ := unstructured.NestedStringMap(want.Object, "stringData")
	for key, value := range plain {
		data[key] = base64.StdEncoding.EncodeToString([]byte(value))
	}
	found, _, _ := unstructured.NestedStringMap(live.Object, "data")
	return !slices.ContainsFunc(slices.Collect(maps.Keys(found)), func(key string) bool { return data[key] != found[key] })
}
