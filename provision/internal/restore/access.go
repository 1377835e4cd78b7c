package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
)

// endAccess deletes the bindings and tokens among the returned objects and releases. A binding that only
// pods use stays, because the removal of an add-on may need its controller.
func endAccess(ctx context.Context, c *cluster.Client, returned, wanted map[identity]bool) (revoked []resource.ID, err error) {
	var grants []resource.ID
	used := map[rbacv1.Subject]bool{}
	err = c.EachPod(ctx, "", "", func(pod *corev1.Pod) {
		used[rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Namespace: pod.Namespace, Name: pod.Spec.ServiceAccountName}] = true
	})
	rbac := rbacv1.SchemeGroupVersion.String()
	for _, s := range []cluster.Selection{{APIVersion: rbac, Kind: "ClusterRoleBinding"}, {APIVersion: rbac, Kind: "RoleBinding"}, {APIVersion: "v1", Kind: "Secret"}} {
		err = errors.Join(err, c.Each(ctx, s, func(o *unstructured.Unstructured) error {
			id := resource.Object{APIVersion: s.APIVersion, Kind: s.Kind, Namespace: o.GetNamespace(), Name: o.GetName()}.ID()
			release := resource.Release{Namespace: o.GetAnnotations()["meta.helm.sh/release-namespace"], Name: o.GetAnnotations()["meta.helm.sh/release-name"]}
			if !wanted[identityOf(id)] && (returned[identityOf(id)] || returned[identityOf(release.ID())]) && grantsAccess(o, used) {
				grants = append(grants, id)
			}
			return nil
		}))
	}
	if err != nil {
		return nil, err
	}
	for _, id := range grants {
		failed := c.DeleteObject(ctx, id)
		if err = errors.Join(err, failed); failed == nil {
			revoked = append(revoked, id)
		}
	}
	return revoked, err
}

// forgetAgain keeps out the nodes that were removed with -forget, because the backup may predate that.
func (ap *Appliers) forgetAgain(ctx context.Context, c *cluster.Client) (err error) {
	for _, id := range ap.unmanaged {
		o, _ := resource.ParseObjectID(resource.ID(id))
		node := cluster.ForgottenNode(o)
		if _, listed := ap.Fleet.Inventory.Host(node); node != "" && !listed {
			err = errors.Join(err, c.DenyRegistration(ctx, node), c.DeleteNode(ctx, node))
		}
	}
	return err
}

// formerAdministrator begins the name of the record of a removed administrator.
var formerAdministrator = resource.FormerAdministrator("", time.Time{}).Name

// recordFormerAdministrators only warns about an error, because a webhook may be down after a restore.
func (ap *Appliers) recordFormerAdministrators(ctx context.Context, revoked []resource.ID, restored []resource.Object) {
	var names []string
	for _, id := range revoked {
		if name, ok := resource.AdministratorOf(id); ok {
			names = append(names, name)
		}
	}
	for _, id := range ap.unmanaged { // the backup may lack these records
		if _, name, ok := strings.Cut(id, "/"+formerAdministrator); ok && !slices.ContainsFunc(restored, func(o resource.Object) bool { return string(o.ID()) == id }) {
			names = append(names, name)
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if err := ap.Patch(ctx, func(ctx context.Context, c *cluster.Client) error {
			return c.ApplyObject(ctx, resource.FormerAdministrator(name, time.Now()), nil)
		}); err != nil {
			ap.Fleet.Options.Log(fmt.Sprintf("Warning: no plan will warn if the administrator %s returns: %v", name, err))
		}
	}
}

func grantsAccess(o *unstructured.Unstructured, used map[rbacv1.Subject]bool) bool {
	if o.GetAnnotations()["helm.sh/resource-policy"] == "keep" { // the removal has kept it too
		return false
	}
	if o.GetKind() == "Secret" {
		return cluster.IsToken(o)
	}
	var binding rbacv1.RoleBinding
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &binding) // the API server has validated it
	return slices.ContainsFunc(binding.Subjects, func(s rbacv1.Subject) bool {
		s.Namespace = cmp.Or(s.Namespace, o.GetNamespace())
		return !used[s]
	})
}
