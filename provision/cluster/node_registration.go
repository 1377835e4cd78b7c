package cluster

import (
	"context"
	"fmt"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/kinstall/kinstall/plan/resource"
)

// forgottenPrefix starts the name of the admission policy, and of its binding, that keeps a
// forgotten host from registering. Kubernetes can't revoke the kubelet's certificate.
const forgottenPrefix = "kinstall-forgotten-"

func (c *Client) admissionPolicies() (policies, bindings dynamic.ResourceInterface) {
	version := admissionv1.SchemeGroupVersion
	return c.dynamic.Resource(version.WithResource("validatingadmissionpolicies")), c.dynamic.Resource(version.WithResource("validatingadmissionpolicybindings"))
}

// ForgottenNode returns the node that a policy of DenyRegistration keeps out, or "" for another object.
func ForgottenNode(o resource.Object) string {
	if node, ok := strings.CutPrefix(o.Name, forgottenPrefix); ok && o.Kind == "ValidatingAdmissionPolicy" {
		return node
	}
	return ""
}

// DenyRegistration makes the API refuse a new Node with this name.
func (c *Client) DenyRegistration(ctx context.Context, node string) error {
	type object = map[string]any
	create := func(in dynamic.ResourceInterface, kind string, spec object) error {
		return c.retry(ctx, "deny the registration of node "+node, nil, func(ctx context.Context) error {
			_, err := in.Create(ctx, &unstructured.Unstructured{Object: object{
				"apiVersion": admissionv1.SchemeGroupVersion.String(), "kind": kind, "metadata": object{"name": forgottenPrefix + node}, "spec": spec,
			}}, metav1.CreateOptions{})
			if apierrors.IsAlreadyExists(err) {
				return nil
			}
			return err
		})
	}
	policies, bindings := c.admissionPolicies()
	err := create(policies, "ValidatingAdmissionPolicy", object{
		"matchConstraints": object{"resourceRules": []any{object{
			"apiGroups": []any{""}, "apiVersions": []any{"v1"}, "operations": []any{"CREATE"}, "resources": []any{"nodes"}, "resourceNames": []any{node},
		}}},
		"validations": []any{object{"expression": "false", "message": fmt.Sprintf("%s was removed with kinstall apply -forget; add it to the inventory, and apply", node)}},
	})
	if err != nil {
		return err
	}
	return create(bindings, "ValidatingAdmissionPolicyBinding", object{"policyName": forgottenPrefix + node, "validationActions": []any{"Deny"}})
}

// AllowRegistration undoes DenyRegistration.
func (c *Client) AllowRegistration(ctx context.Context, node string) error {
	policies, bindings := c.admissionPolicies()
	for _, in := range []dynamic.ResourceInterface{bindings, policies} {
		err := c.retry(ctx, "allow the registration of node "+node, apierrors.IsForbidden, func(ctx context.Context) error {
			return in.Delete(ctx, forgottenPrefix+node, metav1.DeleteOptions{})
		})
		if err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}
