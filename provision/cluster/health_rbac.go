package cluster

import (
	"context"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/kinstall/kinstall/plan/fact"
)

// permission is an action on all objects of a resource, in all namespaces.
type permission struct{ verb, group, resource string }

func (p permission) String() string { return p.verb + " " + p.resource }

// controllerRolePrefix is the name prefix of a controller's ClusterRole and ClusterRoleBinding. It
// is followed by the name of the controller's ServiceAccount in kube-system.
const controllerRolePrefix = "system:controller:"

// defaultClusterRBAC lists the names that exist as both a ClusterRole and a ClusterRoleBinding in
// all supported versions. It omits names that depend on a feature gate. See
// https://kubernetes.io/docs/reference/access-authn-authz/rbac/#default-roles-and-role-bindings.
func defaultClusterRBAC() []string {
	names := []string{
		"cluster-admin", "system:basic-user", "system:discovery", "system:public-info-viewer",
		"system:kube-controller-manager", "system:kube-scheduler", "system:volume-scheduler", "system:node-proxier",
	}
	for controller := range strings.FieldsSeq(`attachdetach-controller certificate-controller clusterrole-aggregation-controller
		cronjob-controller daemon-set-controller deployment-controller disruption-controller endpoint-controller
		endpointslice-controller endpointslicemirroring-controller ephemeral-volume-controller expand-controller
		generic-garbage-collector horizontal-pod-autoscaler job-controller namespace-controller node-controller
		persistent-volume-binder pod-garbage-collector pv-protection-controller pvc-protection-controller
		replicaset-controller replication-controller resourcequota-controller root-ca-cert-publisher
		service-account-controller statefulset-controller ttl-after-finished-controller ttl-controller`) {
		names = append(names, controllerRolePrefix+controller)
	}
	return names
}

// essentialPermissions lists permissions that the controllers and the scheduler need. kinstall
// tests each permission with an access review, to detect default roles and bindings that still
// exist but were edited.
var essentialPermissions = []struct {
	role string
	permission
}{
	{"system:kube-controller-manager", permission{"create", "", "serviceaccounts/token"}},
	{"system:kube-scheduler", permission{"create", "", "pods/binding"}},
	{controllerRolePrefix + "deployment-controller", permission{"create", "apps", "replicasets"}},
	{controllerRolePrefix + "replicaset-controller", permission{"create", "", "pods"}},
	{controllerRolePrefix + "daemon-set-controller", permission{"create", "", "pods"}},
	{controllerRolePrefix + "statefulset-controller", permission{"create", "", "pods"}},
	{controllerRolePrefix + "job-controller", permission{"create", "", "pods"}},
	{controllerRolePrefix + "service-account-controller", permission{"create", "", "serviceaccounts"}},
	{controllerRolePrefix + "endpointslice-controller", permission{"create", "discovery.k8s.io", "endpointslices"}},
}

// defaultRBAC finds default roles and bindings that were deleted or edited.
func (h *healthCheck) defaultRBAC(ctx context.Context) error {
	// An API server repairs default roles and bindings at startup. This map marks the names for
	// which an annotation disables that repair.
	pinned := map[string]bool{}
	for _, want := range []struct {
		kind, namespace string
		names           []string
	}{
		{"ClusterRole", "", defaultClusterRBAC()},
		{"ClusterRoleBinding", "", defaultClusterRBAC()},
		{"Role", metav1.NamespaceSystem, []string{"extension-apiserver-authentication-reader"}},
		{"RoleBinding", metav1.NamespaceSystem, []string{"system::extension-apiserver-authentication-reader"}},
	} {
		list, err := h.metadata.Resource(rbacv1.SchemeGroupVersion.WithResource(strings.ToLower(want.kind)+"s")).Namespace(want.namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		exists := map[string]bool{}
		for i := range list.Items {
			item := &list.Items[i]
			exists[item.Name] = true
			pinned[item.Name] = pinned[item.Name] || item.Annotations[rbacv1.AutoUpdateAnnotationKey] == "false"
		}
		for _, name := range want.names {
			if !exists[name] {
				h.found.RBAC = append(h.found.RBAC, fact.RBACDefect{Kind: want.kind, Name: name})
			}
		}
	}
	for _, e := range essentialPermissions {
		if slices.ContainsFunc(h.found.RBAC, func(d fact.RBACDefect) bool { return d.Name == e.role }) {
			continue
		}
		review, err := h.review(ctx, strings.Replace(e.role, controllerRolePrefix, systemServiceAccount, 1), e.permission)
		if err != nil {
			return err
		}
		if !review.Allowed {
			// RBAC can only allow a request. If review.Denied is set, the denial comes from another
			// authorizer.
			h.found.RBAC = append(h.found.RBAC, fact.RBACDefect{Kind: "ClusterRole", Name: e.role, Denied: e.String(), Pinned: pinned[e.role] || review.Denied})
		}
	}
	return nil
}

// systemServiceAccount is the user name prefix of ServiceAccounts in kube-system.
const systemServiceAccount = "system:serviceaccount:kube-system:"

// The method review asks the API server whether a user has a permission. The review is not stored.
func (c *Client) review(ctx context.Context, user string, p permission) (authorizationv1.SubjectAccessReviewStatus, error) {
	resource, subresource, _ := strings.Cut(p.resource, "/")
	review := authorizationv1.SubjectAccessReview{
		TypeMeta: metav1.TypeMeta{APIVersion: authorizationv1.SchemeGroupVersion.String(), Kind: "SubjectAccessReview"},
		Spec: authorizationv1.SubjectAccessReviewSpec{
			User: user, Groups: []string{"system:authenticated"},
			ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: p.verb, Group: p.group, Resource: resource, Subresource: subresource},
		},
	}
	if strings.HasPrefix(user, systemServiceAccount) {
		review.Spec.Groups = append(review.Spec.Groups, "system:serviceaccounts", "system:serviceaccounts:kube-system")
	}
	object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&review)
	if err != nil {
		return review.Status, err
	}
	answer, err := c.dynamic.Resource(authorizationv1.SchemeGroupVersion.WithResource("subjectaccessreviews")).Create(ctx, &unstructured.Unstructured{Object: object}, metav1.CreateOptions{})
	if err == nil {
		err = runtime.DefaultUnstructuredConverter.FromUnstructured(answer.Object, &review)
	}
	return review.Status, err
}
