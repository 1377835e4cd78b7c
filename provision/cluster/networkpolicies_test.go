package cluster

import (
	"net/http"
	"testing"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
)

// Observe reports the namespaces that have network policies, and whether a controller enforces the
// policies.
func TestNetworkPolicies(t *testing.T) {
	object := func(namespace, name string, labels map[string]string) metav1.PartialObjectMetadata {
		return metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name, Labels: labels}}
	}
	some := []metav1.PartialObjectMetadata{object("shop", "deny", nil), object("pay", "deny", nil), object("shop", "allow-dns", nil)}
	told := fact.NetworkPolicies{Count: 3, Namespaces: []string{"pay", "shop"}}
	enforced := told
	enforced.Enforced = true
	for _, tt := range []struct {
		name               string
		policies, programs []metav1.PartialObjectMetadata
		want               fact.NetworkPolicies
		requests           int
	}{
		{"none", nil, nil, fact.NetworkPolicies{}, 1},
		{"nobody enforces them", some, []metav1.PartialObjectMetadata{object("kube-system", "kube-flannel-ds", nil), object("kube-system", "network-check", nil)}, told, 2},
		{"a known controller", some, []metav1.PartialObjectMetadata{object("kube-system", "kube-network-policies", nil)}, enforced, 2},
		{"one of a chart", some, []metav1.PartialObjectMetadata{object("net", "prod-kube-router", nil)}, enforced, 2},
		{"one with the label", some, []metav1.PartialObjectMetadata{object("net", "fence", map[string]string{policyLabel: ""})}, enforced, 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			requests := 0
			ca := newTestCA(t)
			client := newClient(t, ca, serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests++
				list := metav1.PartialObjectMetadataList{TypeMeta: metav1.TypeMeta{Kind: "PartialObjectMetadataList", APIVersion: "meta.k8s.io/v1"}}
				switch r.URL.Path {
				case "/apis/networking.k8s.io/v1/networkpolicies":
					list.Items = tt.policies
				case "/apis/apps/v1/daemonsets":
					list.Items = tt.programs
				default:
					t.Errorf("asked for %s", r.URL)
				}
				respond(w, http.StatusOK, list)
			}), "kubernetes.default.svc"))
			found, err := client.Observe(testContext(t), []fact.Query{{Kind: fact.KindNetworkPolicies}})
			if err != nil {
				t.Fatal(err)
			}
			got, err := found.NetworkPolicies()
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" || requests != tt.requests {
				t.Errorf("%d requests; (-want +got):\n%s", requests, diff)
			}
		})
	}
}
