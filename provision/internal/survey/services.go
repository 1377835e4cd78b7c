package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/internal/endpoints"
)

// services holds the Services of the cluster, and the parts of the API that depend on them.
type services struct {
	byPod      map[string][]*fact.Service // by NAMESPACE/NAME
	webhooks   map[*fact.Service][]webhook
	namespaces map[string]labels.Set
}

// webhook has the fields that validating and mutating webhooks share.
type webhook = admissionv1.ValidatingWebhook

type apiService struct {
	Spec struct {
		Group   string                        `json:"group"`
		Version string                        `json:"version"`
		Service *admissionv1.ServiceReference `json:"service"`
	} `json:"spec"`
}

func readServices(ctx context.Context, c *cluster.Client) (*services, error) {
	listed, err := endpoints.List(ctx, c, "")
	if err != nil {
		return nil, err
	}
	all := &services{map[string][]*fact.Service{}, map[*fact.Service][]webhook{}, map[string]labels.Set{}}
	byName := map[string]*fact.Service{}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		byName[name] = &fact.Service{Name: name}
		for _, e := range listed[name] {
			pod := path.Join(path.Dir(name), e.Pod)
			all.byPod[pod] = append(all.byPod[pod], byName[name])
		}
	}
	find := func(ref *admissionv1.ServiceReference) *fact.Service {
		if ref == nil {
			return nil
		}
		return byName[ref.Namespace+"/"+ref.Name]
	}
	addWebhooks := func(config *admissionv1.ValidatingWebhookConfiguration) {
		for _, w := range config.Webhooks {
			if s := find(w.ClientConfig.Service); s != nil && len(w.Rules) > 0 && (w.FailurePolicy == nil || *w.FailurePolicy == admissionv1.Fail) {
				all.webhooks[s] = append(all.webhooks[s], w)
			}
		}
	}
	err = cmp.Or(
		each(ctx, c, "v1", "Namespace", func(n *corev1.Namespace) { all.namespaces[n.Name] = n.Labels }),
		each(ctx, c, "admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", addWebhooks),
		each(ctx, c, "admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", addWebhooks),
		each(ctx, c, "apiregistration.k8s.io/v1", "APIService", func(a *apiService) {
			if s := find(a.Spec.Service); s != nil {
				s.Affects = append(s.Affects, fmt.Sprintf("the API %s/%s is unavailable", a.Spec.Group, a.Spec.Version))
			}
		}))
	for s, webhooks := range all.webhooks {
		s.Affects = append(s.Affects, rejections(webhooks))
		s.BlocksCheckPods = all.blocksPod(s, path.Dir(plan.CheckPods), labels.Set{"k8s-app": path.Base(plan.CheckPods)})
		s.BlocksNodes = slices.ContainsFunc(webhooks, func(w webhook) bool {
			return intercepts(w, admissionv1.Update, "nodes", admissionv1.ClusterScope) && w.ObjectSelector.Size() == 0
		})
	}
	return all, err
}

// hasIngress reports whether the cluster has an IngressClass or a GatewayClass.
func hasIngress(ctx context.Context, c *cluster.Client) (found bool, err error) {
	note := func(*metav1.PartialObjectMetadata) { found = true }
	if err = each(ctx, c, "gateway.networking.k8s.io/v1", "GatewayClass", note); err == nil || errors.Is(err, cluster.ErrNoKind) {
		err = each(ctx, c, "networking.k8s.io/v1", "IngressClass", note)
	}
	return found, err
}

// of returns the Services of a pod, and notes whether they are needed to create such a pod.
func (all *services) of(pod *corev1.Pod) []*fact.Service {
	found := all.byPod[pod.Namespace+"/"+pod.Name]
	for _, s := range found {
		s.BlocksOwnPods = s.BlocksOwnPods || all.blocksPod(s, pod.Namespace, pod.Labels)
	}
	return found
}

func (all *services) blocksPod(s *fact.Service, namespace string, podLabels labels.Set) bool {
	return slices.ContainsFunc(all.webhooks[s], func(w webhook) bool {
		return intercepts(w, admissionv1.Create, "pods", admissionv1.NamespacedScope) && selects(w.NamespaceSelector, all.namespaces[namespace]) && selects(w.ObjectSelector, podLabels)
	})
}

func selects(s *metav1.LabelSelector, set labels.Set) bool {
	selector, err := metav1.LabelSelectorAsSelector(s)
	return s == nil || err == nil && selector.Matches(set)
}

// intercepts reports whether a webhook is certain to get an operation on a core resource, unless
// its selectors exclude the object.
func intercepts(w webhook, operation admissionv1.OperationType, resource string, scope admissionv1.ScopeType) bool {
	return len(w.MatchConditions) == 0 && slices.ContainsFunc(w.Rules, func(r admissionv1.RuleWithOperations) bool {
		return includes(r.Operations, operation) && includes(r.APIGroups, "") && includes(r.APIVersions, "v1") &&
			includes(r.Resources, resource, resource+"/*", "*/*") && (r.Scope == nil || *r.Scope == admissionv1.AllScopes || *r.Scope == scope)
	})
}

func includes[T ~string](list []T, values ...T) bool {
	return slices.ContainsFunc(list, func(entry T) bool { return entry == "*" || slices.Contains(values, entry) })
}

// shownResources limits the resources that the description of a Service's webhooks lists.
const shownResources = 5

// rejections describes the requests that fail while some webhooks don't answer.
func rejections(webhooks []webhook) string {
	verb, names := "created", map[string]bool{}
	for _, w := range webhooks {
		for _, r := range w.Rules {
			if !slices.Equal(r.Operations, []admissionv1.OperationType{admissionv1.Create}) {
				verb = "created or changed"
			}
			for _, group := range r.APIGroups {
				for _, resource := range r.Resources {
					names[strings.TrimSuffix(resource+"."+group, ".")] = true
				}
			}
		}
	}
	// The shortest names are the core resources and the wildcards, which matter most.
	list := slices.SortedFunc(maps.Keys(names), func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	if more := len(list) - shownResources; more > 0 {
		list = append(list[:shownResources], fmt.Sprintf("and %d more resources", more))
	}
	return fmt.Sprintf("%s can't be %s where its admission webhooks apply", strings.Join(list, ", "), verb)
}
