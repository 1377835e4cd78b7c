package cluster

import (
	"net/http"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
)

func TestObserveServiceCIDRs(t *testing.T) {
	ca := newTestCA(t)
	for _, want := range [][]string{{"10.96.0.0/12", "fd00:96::/112"}, nil} {
		mux := http.NewServeMux()
		mux.HandleFunc("GET /apis/networking.k8s.io/v1/servicecidrs/kubernetes", func(w http.ResponseWriter, _ *http.Request) {
			if want == nil {
				respondStatus(w, http.StatusNotFound, metav1.StatusReasonNotFound, "not found")
				return
			}
			respond(w, http.StatusOK, map[string]any{"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "spec": map[string]any{"cidrs": want}})
		})
		found, err := newClient(t, ca, serve(t, ca, mux, "kubernetes.default.svc")).Observe(testContext(t), []fact.Query{{Kind: fact.KindServiceCIDRs}})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := found.ServiceCIDRs(); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
}
