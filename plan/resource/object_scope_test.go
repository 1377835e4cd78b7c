package resource

import (
	"reflect"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
)

// The test compares the list clusterScoped with client-go. A Kubernetes kind is cluster-scoped if
// client-go creates its client without a namespace argument.
func TestClusterScoped(t *testing.T) {
	known := slices.Clone(clusterScoped)
	groups := reflect.TypeFor[kubernetes.Interface]()
	for i := range groups.NumMethod() {
		group := groups.Method(i).Type.Out(0)
		for j := range group.NumMethod() {
			client := group.Method(j).Type
			if client.NumOut() != 1 {
				continue
			}
			get, ok := client.Out(0).MethodByName("Get")
			if !ok || get.Type.NumOut() != 2 {
				continue
			}
			kinds, _, err := scheme.Scheme.ObjectKinds(reflect.New(get.Type.Out(0).Elem()).Interface().(runtime.Object))
			if err != nil {
				t.Fatal(err)
			}
			kind := kinds[0].Group + "/" + kinds[0].Kind
			if global := client.NumIn() == 0; global != slices.Contains(clusterScoped, kind) {
				t.Errorf("%s: without namespaces: %v", kind, global)
			}
			known = slices.DeleteFunc(known, func(k string) bool { return k == kind })
		}
	}
	// Only these two kinds may remain, because kubernetes.Interface has no clients for them.
	if want := []string{"apiextensions.k8s.io/CustomResourceDefinition", "apiregistration.k8s.io/APIService"}; !slices.Equal(known, want) {
		t.Errorf("not among Kubernetes' kinds: %v", known)
	}
}
