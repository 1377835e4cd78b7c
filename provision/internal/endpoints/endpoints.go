// Package endpoints reads which pods serve each Service, and measures the outages of Services. It
// uses EndpointSlices instead of selectors, because some operators choose the endpoints themselves.
package endpoints

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/provision/cluster"
)

var sliceResource = discoveryv1.SchemeGroupVersion.WithResource("endpointslices")

const unnamedPort = "unnamed"

// Endpoint is a pod of a Service.
type Endpoint struct {
	Pod, Node string
	Ready     bool
	ports     []string
	uid       types.UID
}

// Subject returns the name that a plan has for the Service NAMESPACE/NAME.
func Subject(service string) string { return plan.WorkloadEffect{Service: service}.Subject() }

// List returns the endpoints of each Service (NAMESPACE/NAME) in a namespace, which may be "" for all.
// A port that only some pods of a Service have counts as a further Service, NAMESPACE/NAME:PORT.
func List(ctx context.Context, c *cluster.Client, namespace string) (map[string][]Endpoint, error) {
	all, seen := map[string][]Endpoint{}, map[[2]string]bool{}
	_, err := eachSlice(ctx, c, namespace, func(s slice) {
		for _, e := range s.endpoints {
			if key := [2]string{s.service, e.Pod}; !seen[key] { // a pod is in one slice for each IP family
				seen[key], all[s.service] = true, append(all[s.service], e)
			}
		}
	})
	for name, endpoints := range maps.Clone(all) {
		for _, port := range partialPorts(endpoints) {
			all[name+":"+port] = withPort(endpoints, port)
		}
	}
	return all, err
}

// partialPorts returns the ports that some endpoints lack, which is possible with a named targetPort.
func partialPorts(endpoints []Endpoint) []string {
	counts := map[string]int{}
	for _, e := range endpoints {
		for _, port := range e.ports {
			counts[port]++
		}
	}
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n == len(endpoints) })
	return slices.Sorted(maps.Keys(counts))
}

func withPort(endpoints []Endpoint, port string) []Endpoint {
	return slices.DeleteFunc(slices.Clone(endpoints), func(e Endpoint) bool { return !slices.Contains(e.ports, port) })
}

// IsUp reports whether a Service or its port has a ready endpoint, also if the port is no longer partial.
func IsUp(listed map[string][]Endpoint, service string) bool {
	service, port, _ := strings.Cut(service, ":")
	return slices.ContainsFunc(listed[service], func(e Endpoint) bool { return e.Ready && (port == "" || slices.Contains(e.ports, port)) })
}

// IsDeleted reports whether the API confirms that a Service or its port does not exist. A Service
// without a selector can exist without any EndpointSlice.
func IsDeleted(ctx context.Context, c *cluster.Client, service string) bool {
	service, port, _ := strings.Cut(service, ":")
	object, err := c.Resource(corev1.SchemeGroupVersion.WithResource("services")).Namespace(path.Dir(service)).Get(ctx, path.Base(service), metav1.GetOptions{})
	var found corev1.Service
	if err != nil || port == "" || runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &found) != nil {
		return apierrors.IsNotFound(err)
	}
	return !slices.ContainsFunc(found.Spec.Ports, func(p corev1.ServicePort) bool { return cmp.Or(p.Name, unnamedPort) == port })
}

// ReadyOn reports whether a ready endpoint is on one of the nodes, and whether one is on another node.
func ReadyOn(endpoints []Endpoint, nodes ...string) (on, elsewhere bool) {
	for _, e := range endpoints {
		is := slices.Contains(nodes, e.Node)
		on, elsewhere = on || e.Ready && is, elsewhere || e.Ready && !is
	}
	return on, elsewhere
}

// slice is an EndpointSlice.
type slice struct {
	name, service string
	endpoints     []Endpoint
}

// eachSlice reads the slices in pages, and returns the resource version from which a watch continues.
func eachSlice(ctx context.Context, c *cluster.Client, namespace string, each func(slice)) (version string, err error) {
	options := metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName, Limit: 500}
	for {
		page, err := c.Resource(sliceResource).Namespace(namespace).List(ctx, options)
		if err != nil {
			return "", fmt.Errorf("list EndpointSlices: %w", err)
		}
		for i := range page.Items {
			each(parse(&page.Items[i]))
		}
		if options.Continue = page.GetContinue(); options.Continue == "" {
			return page.GetResourceVersion(), nil
		}
	}
}

// parse omits the endpoints that are no pods, and kinstall's own check pods.
func parse(object *unstructured.Unstructured) slice {
	var found discoveryv1.EndpointSlice
	_ = runtime.DefaultUnstructuredConverter.FromUnstructured(object.Object, &found) // can't fail, because the API server has validated it
	s := slice{name: found.Name, service: found.Namespace + "/" + found.Labels[discoveryv1.LabelServiceName]}
	var ports []string
	for _, port := range found.Ports {
		ports = append(ports, cmp.Or(*port.Name, unnamedPort)) // the API server defaults the name to ""
	}
	for _, e := range found.Endpoints {
		if e.TargetRef == nil || e.TargetRef.Kind != "Pod" || e.NodeName == nil || s.service == plan.CheckPods {
			continue
		}
		// With publishNotReadyAddresses, the condition "ready" is always true.
		is := e.Conditions
		ready := (is.Ready == nil || *is.Ready) && (is.Serving == nil || *is.Serving) && (is.Terminating == nil || !*is.Terminating)
		s.endpoints = append(s.endpoints, Endpoint{e.TargetRef.Name, *e.NodeName, ready, ports, e.TargetRef.UID})
	}
	return s
}
