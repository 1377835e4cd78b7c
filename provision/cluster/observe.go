package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/pager"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
	"github.com/kinstall/kinstall/plan/resource"
)

// parallelObjects limits how many objects are queried concurrently.
const parallelObjects = 8

// Observe answers the queries that need the Kubernetes API, such as queries about nodes, pods,
// objects and network policies. It ignores other queries. It changes nothing, because it applies
// objects only as a dry run. The error matches ErrNoAPI if no API server exists yet.
//
// The queries cost this many API requests:
//   - one for all nodes together
//   - one for the pods of each workload, and of each node that will be drained
//   - two for each object
//   - one for network policies, or two if any exist
func (c *Client) Observe(ctx context.Context, queries []fact.Query) (fact.Set, error) {
	set := fact.NewSet(fact.Host{})
	var nodes, objects []fact.Query
	for _, q := range queries {
		switch q.Kind {
		case fact.KindNode:
			nodes = append(nodes, q)
		case fact.KindObject:
			objects = append(objects, q)
		case fact.KindLiveObject:
			// An error here can be ignored, because apply checks the object's identity again before
			// it deletes the object.
			if _, live, err := c.resolve(ctx, resource.NewID(resource.KindObject, q.Name)); err == nil {
				set.Put(q.Key(), identityOf(live))
			}
		case fact.KindDependents:
			set.Put(q.Key(), c.dependents(ctx))
		case fact.KindPods:
			pods, err := c.Pods(ctx, q.Name)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), pods)
		case fact.KindServiceCIDRs:
			ranges, err := c.serviceCIDRs(ctx)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), ranges)
		case fact.KindWorkload:
			found, err := c.Workload(ctx, q.Name)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), found)
		case fact.KindDNSService:
			found, err := c.dnsService(ctx, q.Args)
			if err != nil {
				return fact.Set{}, fmt.Errorf("observe Service %s: %w", dnsServiceName, err)
			}
			set.Put(q.Key(), found)
		case fact.KindDaemonSets:
			list, err := c.metadata.Resource(appsv1.SchemeGroupVersion.WithResource("daemonsets")).List(ctx, metav1.ListOptions{})
			if err != nil {
				return fact.Set{}, fmt.Errorf("observe DaemonSets: %w", err)
			}
			var names []string
			for i := range list.Items {
				names = append(names, list.Items[i].Name)
			}
			set.Put(q.Key(), names)
		case fact.KindNetworkPolicies:
			found, err := c.networkPolicies(ctx)
			if err != nil {
				return fact.Set{}, err
			}
			set.Put(q.Key(), found)
		}
	}
	if len(nodes) > 0 {
		list, err := c.nodes.List(ctx, metav1.ListOptions{})
		if err != nil {
			return fact.Set{}, fmt.Errorf("observe nodes: %w", err)
		}
		found := map[string]fact.Node{}
		for i := range list.Items {
			found[list.Items[i].Name] = NodeFact(&list.Items[i])
		}
		set.Put(fact.NodesKey, found)
		for _, q := range nodes {
			node := found[q.Name]
			if q.Pods && node.Exists {
				if err := c.observePods(ctx, q.Name, &node); err != nil {
					return fact.Set{}, fmt.Errorf("observe nodes: %w", err)
				}
			}
			set.Put(q.Key(), node)
		}
	}
	answers := make([]fact.Object, len(objects))
	group, groupCtx := panics.WithContext(ctx)
	group.SetLimit(parallelObjects)
	for i, q := range objects {
		group.Go(func() (err error) {
			if answers[i], err = c.observeObject(groupCtx, q); err != nil {
				return fmt.Errorf("observe object %s: %w", q.Name, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return fact.Set{}, err
	}
	for i, q := range objects {
		set.Put(q.Key(), answers[i])
	}
	return set, nil
}

// serviceCIDRs returns the IP ranges in the default ServiceCIDR object, or nil if that object does
// not exist. The first API server of a cluster creates the object from its command-line flags. The
// ServiceCIDR API is stable since Kubernetes 1.33.
func (c *Client) serviceCIDRs(ctx context.Context) ([]string, error) {
	object, err := c.dynamic.Resource(networkingv1.SchemeGroupVersion.WithResource("servicecidrs")).Get(ctx, "kubernetes", metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("observe the default ServiceCIDR: %w", err)
	}
	ranges, _, err := unstructured.NestedStringSlice(object.Object, "spec", "cidrs")
	return ranges, err
}

// policyControllers lists words that identify the DaemonSet of a network policy controller. Each
// word appears in the DaemonSet name that the controller's upstream manifest or chart uses. These
// controllers can enforce NetworkPolicies on any pod network.
var policyControllers = []string{"network-policies", "kube-router", "calico", "canal", "cilium", "antrea", "weave-net"}

// policyLabel lets users mark the DaemonSet of any other network policy controller.
const policyLabel = "kinstall.io/enforces-network-policies"

// networkPolicies finds the namespaces that have NetworkPolicies. If there are any, it also checks
// whether a separate controller enforces them.
func (c *Client) networkPolicies(ctx context.Context) (fact.NetworkPolicies, error) {
	var found fact.NetworkPolicies
	policies, err := c.metadata.Resource(networkingv1.SchemeGroupVersion.WithResource("networkpolicies")).List(ctx, metav1.ListOptions{})
	if err != nil {
		return found, fmt.Errorf("observe network policies: %w", err)
	}
	if found.Count = len(policies.Items); found.Count == 0 {
		return found, nil
	}
	for i := range policies.Items {
		found.Namespaces = append(found.Namespaces, policies.Items[i].Namespace)
	}
	slices.Sort(found.Namespaces)
	found.Namespaces = slices.Compact(found.Namespaces)
	programs, err := c.metadata.Resource(appsv1.SchemeGroupVersion.WithResource("daemonsets")).List(ctx, metav1.ListOptions{})
	if err != nil {
		return found, fmt.Errorf("observe network policies: %w", err)
	}
	found.Enforced = slices.ContainsFunc(programs.Items, func(d metav1.PartialObjectMetadata) bool {
		_, labelled := d.Labels[policyLabel]
		return labelled || slices.ContainsFunc(policyControllers, func(word string) bool { return strings.Contains(d.Name, word) })
	})
	return found, nil
}

// EachPod calls a function for each pod that has not ended. The namespace and the node may be "" for
// all. It reads the pods in pages, so that a large cluster needs little memory.
func (c *Client) EachPod(ctx context.Context, namespace, node string, each func(*corev1.Pod)) error {
	var options metav1.ListOptions
	if node != "" {
		options.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", node).String()
	}
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
		return c.pods.Pods(namespace).List(ctx, o)
	})
	pages.PageBufferSize = 1
	err := pages.EachListItem(ctx, options, func(item runtime.Object) error {
		if pod := item.(*corev1.Pod); pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
			each(pod)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	return nil
}

// Selection names objects of one kind. The namespace, the name and the labels are optional.
type Selection struct {
	APIVersion, Kind, Namespace, Name string
	Labels                            map[string]string
}

// Each calls a function for each selected object, until that returns an error. It returns an error
// that matches ErrNoKind if the API server does not have the kind.
func (c *Client) Each(ctx context.Context, s Selection, each func(*unstructured.Unstructured) error) error {
	where, namespaced, err := c.kinds.find(ctx, schema.FromAPIVersionAndKind(s.APIVersion, s.Kind))
	if err != nil {
		return err
	}
	if !namespaced {
		s.Namespace = ""
	}
	options := metav1.ListOptions{LabelSelector: labels.Set(s.Labels).String()}
	if s.Name != "" {
		options.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, s.Name).String()
	}
	pages := pager.New(func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) {
		return c.dynamic.Resource(where).Namespace(s.Namespace).List(ctx, o)
	})
	pages.PageBufferSize = 1
	return pages.EachListItem(ctx, options, func(item runtime.Object) error { return each(item.(*unstructured.Unstructured)) })
}
