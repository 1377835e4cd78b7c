package cluster

import (
	"errors"
	"testing"

	"github.com/kinstall/kinstall/plan/fact"
)

// Service kube-dns is deleted only if its replacement can be created. The fake API server
// (healthAPI) fails the test on any request that would change the cluster.
func TestRecreateDNSServiceKeepsTheOldOne(t *testing.T) {
	seen := fact.DNSService{Exists: true, Wrong: true, Addresses: []string{"10.96.3.4"}, Wanted: []string{"10.96.0.10"}}
	for name, change := range map[string]healthAPI{
		"the address was taken":            {"services": "[{metadata: {namespace: shop, name: web}}]"},
		"the address is outside the range": {"POST services": "422 provided IP is not in the valid range"},
		"the Service was changed":          {"kube-dns": "{spec: {clusterIPs: [10.96.9.9]}}"},
	} {
		t.Run(name, func(t *testing.T) {
			api := healthAPI{"kube-dns": "{spec: {clusterIPs: [10.96.3.4]}}", "kubernetes": "{spec: {clusterIP: 10.96.0.1}}", "POST services": "{}"}
			for key, answer := range change {
				api[key] = answer
			}
			ca := newTestCA(t)
			client := newClient(t, ca, serve(t, ca, api.serve(t), "kubernetes.default.svc"))
			service := object(t, "{apiVersion: v1, kind: Service, metadata: {namespace: kube-system, name: kube-dns}}")
			if err := client.RecreateDNSService(testContext(t), service, seen); !errors.Is(err, ErrMoved) {
				t.Errorf("got %v, want ErrMoved", err)
			}
		})
	}
}
