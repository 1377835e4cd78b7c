package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
)

// webhookConfiguration has the fields that validating and mutating configurations share.
type webhookConfiguration struct {
	metav1.ObjectMeta `json:"metadata"`
	Webhooks          []admissionv1.ValidatingWebhook `json:"webhooks"`
}

// closedWebhook is an admission webhook that fails closed (failurePolicy Fail). While the webhook
// is down, it blocks new pods.
type closedWebhook struct {
	fact.BrokenWebhook
	service     *admissionv1.ServiceReference
	conditional bool // the webhook has matchConditions, which only the API server can evaluate
	probe       podProbe
}

// podProbe holds the namespace and labels that a test pod needs to trigger a webhook. It is empty
// for a webhook that does not intercept pod creation.
type podProbe struct{ namespace, labels string }

// podPath lists the resources that must be created before a workload's pod can run. A broken
// webhook for any of them blocks new pods.
var podPath = []metav1.GroupResource{
	{Resource: "pods"}, {Resource: "pods/binding"},
	{Group: "apps", Resource: "replicasets"}, {Group: "apps", Resource: "deployments"},
	{Group: "apps", Resource: "daemonsets"}, {Group: "apps", Resource: "statefulsets"}, {Group: "batch", Resource: "jobs"},
}

// failedWebhook matches the API server's error for a webhook that it could not call.
var failedWebhook = regexp.MustCompile(`(?s)failed calling webhook "([^"]+)": (?:failed to call webhook: )?(.*)`)

// The method admission finds broken webhooks that block new pods. It creates test pods as a dry
// run: one in the default namespace, and one for each webhook, in a namespace that the webhook
// selects. A webhook that denies the test pod is not broken, because a policy may reject the pod on
// purpose.
func (h *healthCheck) admission(ctx context.Context) error {
	webhooks, err := h.closedWebhooks(ctx)
	if err != nil {
		return err
	}
	probes := []podProbe{{namespace: metav1.NamespaceDefault}}
	for _, w := range webhooks {
		if w.probe.namespace != "" && !slices.Contains(probes, w.probe) {
			probes = append(probes, w.probe)
		}
	}
	results := make([]error, len(probes))
	panics.Each(len(probes), func(i int) { results[i] = h.createTestPod(ctx, probes[i]) })

	for _, w := range webhooks {
		failure := ""
		if i := slices.Index(probes, w.probe); i >= 0 {
			if results[i] == nil {
				continue
			}
			if match := failedWebhook.FindStringSubmatch(results[i].Error()); match != nil && match[1] == w.Name {
				failure = match[2]
			}
		}
		// Also check the webhook's Service directly. Admission stops at the first error, so the dry
		// run may not have reached this webhook.
		if w.service != nil && (failure != "" || !w.conditional) {
			if w.Cause, err = h.missingBackend(ctx, w.service.Namespace, w.service.Name); err != nil {
				return err
			}
		}
		if w.Cause = cmp.Or(w.Cause, failure); w.Cause != "" {
			h.found.Webhooks = append(h.found.Webhooks, w.BrokenWebhook)
		}
	}
	for _, err := range results {
		switch {
		case err == nil, len(h.found.Webhooks) > 0 && failedWebhook.MatchString(err.Error()):
		case isDenial(err):
			if !slices.Contains(h.found.Denials, err.Error()) {
				h.found.Denials = append(h.found.Denials, err.Error())
			}
		default:
			return fmt.Errorf("create a test pod (dry run): %w", err)
		}
	}
	return nil
}

// isDenial reports whether admission rejected an object. It accepts several status codes, because
// each webhook chooses its own code.
func isDenial(err error) bool {
	if !errors.As(err, new(*apierrors.StatusError)) || strings.Contains(err.Error(), "cannot create resource") {
		return false
	}
	return apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || strings.Contains(err.Error(), " denied ")
}

// closedWebhooks lists the webhooks with failurePolicy Fail that can block new pods in at least one
// namespace.
func (h *healthCheck) closedWebhooks(ctx context.Context) ([]closedWebhook, error) {
	var all []closedWebhook
	namespaces := map[string]string{} // caches one matching namespace for each selector
	for _, kind := range []string{"MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"} {
		configurations, err := listAs[webhookConfiguration](ctx, h.Client, admissionv1.SchemeGroupVersion.WithResource(strings.ToLower(kind)+"s"), "", metav1.ListOptions{})
		if err != nil {
			return nil, err
		}
		for _, configuration := range configurations {
			for _, w := range configuration.Webhooks {
				blocked := blockedResource(w.Rules)
				if blocked == "" || w.FailurePolicy != nil && *w.FailurePolicy == admissionv1.Ignore {
					continue
				}
				namespace, err := h.selectedNamespace(ctx, w.NamespaceSelector, namespaces)
				if err != nil {
					return nil, err
				}
				podLabels, possible := matchingLabels(w.ObjectSelector)
				if namespace == "" || !possible {
					continue
				}
				if used, err := h.optedIn(ctx, blocked, w); err != nil {
					return nil, err
				} else if !used {
					continue
				}
				found := closedWebhook{
					BrokenWebhook: fact.BrokenWebhook{Kind: kind, Configuration: configuration.Name, Name: w.Name, Resource: blocked, Namespace: namespace, Labels: podLabels.String()},
					service:       w.ClientConfig.Service, conditional: len(w.MatchConditions) > 0,
				}
				if found.service != nil {
					found.Service = found.service.Namespace + "/" + found.service.Name
				}
				if blocked == "pods" {
					found.probe = podProbe{namespace, podLabels.String()}
				}
				all = append(all, found)
			}
		}
	}
	return all, nil
}

// optedIn reports whether a webhook affects anything in the namespaces that it selects. A webhook
// that needs labels on the object, such as a sidecar injector, affects nothing until an object or
// its namespace has opted in.
func (h *healthCheck) optedIn(ctx context.Context, blocked string, w admissionv1.ValidatingWebhook) (bool, error) {
	onObject, _ := matchingLabels(w.ObjectSelector)
	onNamespace, _ := matchingLabels(w.NamespaceSelector)
	if len(onObject) == 0 || len(onNamespace) > 0 {
		return true, nil
	}
	where := podPath[slices.IndexFunc(podPath, func(r metav1.GroupResource) bool { return r.Resource == blocked })]
	name, _, _ := strings.Cut(where.Resource, "/")
	list, err := h.metadata.Resource(schema.GroupVersionResource{Group: where.Group, Version: "v1", Resource: name}).
		List(ctx, metav1.ListOptions{LabelSelector: metav1.FormatLabelSelector(w.ObjectSelector), Limit: 1})
	return err == nil && len(list.Items) > 0, err
}

// blockedResource returns the first resource in podPath whose creation is intercepted by a webhook
// with these rules. It returns "" if there is no such resource.
func blockedResource(rules []admissionv1.RuleWithOperations) string {
	for _, wanted := range podPath {
		parent, sub, _ := strings.Cut(wanted.Resource, "/")
		for _, rule := range rules {
			matches := slices.ContainsFunc(rule.Resources, func(pattern string) bool {
				patternParent, patternSub, _ := strings.Cut(pattern, "/")
				return (patternParent == "*" || patternParent == parent) && (patternSub == "*" || patternSub == sub)
			})
			if matches && (rule.Scope == nil || *rule.Scope != admissionv1.ClusterScope) &&
				(slices.Contains(rule.Operations, admissionv1.Create) || slices.Contains(rule.Operations, admissionv1.OperationAll)) &&
				(slices.Contains(rule.APIGroups, wanted.Group) || slices.Contains(rule.APIGroups, "*")) &&
				(slices.Contains(rule.APIVersions, "v1") || slices.Contains(rule.APIVersions, "*")) {
				return wanted.Resource
			}
		}
	}
	return ""
}

// selectedNamespace returns an active namespace that the selector matches, or "" if there is none.
func (h *healthCheck) selectedNamespace(ctx context.Context, selector *metav1.LabelSelector, cache map[string]string) (string, error) {
	if selector == nil {
		selector = &metav1.LabelSelector{}
	}
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	if err != nil {
		return "", err
	}
	if parsed.Empty() {
		return metav1.NamespaceDefault, nil
	}
	if name, ok := cache[parsed.String()]; ok {
		return name, nil
	}
	list, err := h.metadata.Resource(corev1.SchemeGroupVersion.WithResource("namespaces")).List(ctx, metav1.ListOptions{
		LabelSelector: parsed.String(), FieldSelector: "status.phase=Active", Limit: 1,
	})
	if err != nil {
		return "", err
	}
	name := ""
	if len(list.Items) > 0 {
		name = list.Items[0].Name
	}
	cache[parsed.String()] = name
	return name, nil
}

// matchingLabels returns labels that the selector matches. It returns false for a
// selector that contradicts itself, which some charts use to disable a webhook.
func matchingLabels(selector *metav1.LabelSelector) (labels.Set, bool) {
	if selector == nil {
		return nil, true
	}
	set := labels.Set{}
	for _, e := range selector.MatchExpressions {
		switch {
		case e.Operator == metav1.LabelSelectorOpIn && len(e.Values) > 0:
			set[e.Key] = e.Values[0]
		case e.Operator == metav1.LabelSelectorOpExists && !set.Has(e.Key):
			set[e.Key] = "true"
		}
	}
	set = labels.Merge(set, selector.MatchLabels)
	parsed, err := metav1.LabelSelectorAsSelector(selector)
	return set, err == nil && parsed.Matches(set)
}

// createTestPod sends a pod through admission without storing it. The pod meets the
// restricted Pod Security Standard and has limits, so that few policies reject it
// before the webhooks are called.
func (h *healthCheck) createTestPod(ctx context.Context, probe podProbe) error {
	podLabels, err := labels.ConvertSelectorToLabelsMap(probe.labels)
	if err != nil {
		return err
	}
	yes, no := true, false
	size := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("16Mi")}
	_, err = h.pods.Pods(probe.namespace).Create(ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "kinstall-dry-run", Labels: podLabels},
		Spec: corev1.PodSpec{
			AutomountServiceAccountToken: &no,
			SecurityContext:              &corev1.PodSecurityContext{RunAsNonRoot: &yes, SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault}},
			Containers: []corev1.Container{{
				Name: "pause", Image: "registry.k8s.io/pause:3.10",
				Resources: corev1.ResourceRequirements{Requests: size, Limits: size},
				SecurityContext: &corev1.SecurityContext{
					AllowPrivilegeEscalation: &no, ReadOnlyRootFilesystem: &yes, Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
				},
			}},
		},
	}, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if apierrors.IsAlreadyExists(err) { // the name conflict is detected after admission, so admission has passed
		return nil
	}
	return err
}

// missingBackend returns why a Service has no backend, or "" if it may have one.
func (c *Client) missingBackend(ctx context.Context, namespace, name string) (string, error) {
	service, err := c.service(ctx, namespace, name)
	switch {
	case err != nil:
		return "", err
	case service == nil:
		return fmt.Sprintf("Service %s/%s does not exist", namespace, name), nil
	case service.Spec.Type == corev1.ServiceTypeExternalName:
		return "", nil
	}
	endpointSlices, err := c.endpointSlices(ctx, namespace, name)
	if err != nil {
		return "", err
	}
	for _, slice := range endpointSlices {
		if slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool { return e.Conditions.Ready == nil || *e.Conditions.Ready }) {
			return "", nil
		}
	}
	return fmt.Sprintf("Service %s/%s has no ready endpoints", namespace, name), nil
}

func (c *Client) endpointSlices(ctx context.Context, namespace, service string) ([]discoveryv1.EndpointSlice, error) {
	return listAs[discoveryv1.EndpointSlice](ctx, c, discoveryv1.SchemeGroupVersion.WithResource("endpointslices"), namespace,
		metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + service})
}
