package cluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/fact"
)

// healthAPI is a fake API server whose clock is years behind the test's clock. It maps requests to
// responses.
//
// A key is the last element of the request path, optionally followed by "?" and a field selector. A
// value is the response in YAML: either an object or the items of a list. A value of the form "CODE
// message" is an error response. In a value, "@30s" is replaced by the time 30 seconds ago.
type healthAPI map[string]string

var (
	healthNow = time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	healthAgo = regexp.MustCompile(`@\d+[smh]`)
)

func healthyAPI() healthAPI {
	names := func(names ...string) string {
		return "[{metadata: {name: '" + strings.Join(names, "'}}, {metadata: {name: '") + "'}}]"
	}
	return healthAPI{
		"clusterroles": names(defaultClusterRBAC()...), "clusterrolebindings": names(defaultClusterRBAC()...),
		"roles": names("extension-apiserver-authentication-reader"), "rolebindings": names("system::extension-apiserver-authentication-reader"),
		"subjectaccessreviews": "{apiVersion: authorization.k8s.io/v1, kind: SubjectAccessReview, status: {allowed: true}}",
		"leases":               "[{spec: {renewTime: '2020-01-02T03:04:03.000000Z', leaseDurationSeconds: 15}}]",
		"POST pods":            "{}",
		"pods?":                "[{metadata: {name: coredns-1, creationTimestamp: @1h}, spec: {nodeName: a, serviceAccountName: coredns}, status: {containerStatuses: [{state: {running: {}}}]}}]",
		"coredns":              "{apiVersion: meta.k8s.io/v1, kind: PartialObjectMetadata, metadata: {creationTimestamp: @2h}}",
		"guard":                "{}",
	}
}

func (api healthAPI) serve(t *testing.T) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Date", healthNow.Format(http.TimeFormat))
		name, query := path.Base(r.URL.Path), r.URL.Query()
		if r.Method != http.MethodGet && name != "subjectaccessreviews" && query.Get("dryRun") != metav1.DryRunAll {
			t.Errorf("%s %s changes the cluster", r.Method, r.URL)
		}
		if r.Method == http.MethodGet && (name == "pods" || name == "events") && !query.Has("limit") && !query.Has("labelSelector") {
			t.Errorf("%s has no limit", r.URL)
		}
		text := "[]"
		for _, key := range []string{name, name + "?" + query.Get("fieldSelector"), r.Method + " " + name} {
			if answer, ok := api[key]; ok {
				text = answer
			}
		}
		text = healthAgo.ReplaceAllStringFunc(text, func(ago string) string {
			d, _ := time.ParseDuration(ago[1:])
			return healthNow.Add(-d).Format(time.RFC3339)
		})
		var code int
		if _, err := fmt.Sscanf(text, "%d ", &code); err == nil && http.StatusText(code) != "" {
			respondStatus(w, code, "", text[4:])
			return
		}
		switch {
		case name == "log":
			_, _ = io.WriteString(w, text)
			return
		case text[0] != '[':
		case name == "pods" || name == "events" || name == "services" || name == "nodes":
			text = "{items: " + text + "}"
		default:
			text = "{apiVersion: meta.k8s.io/v1, kind: PartialObjectMetadataList, items: " + text + "}"
		}
		var body any
		if err := yaml.Unmarshal([]byte(text), &body); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		respond(w, http.StatusOK, body)
	}
}

func TestHealthChecks(t *testing.T) {
	const (
		validating = "validatingwebhookconfigurations"
		bound      = "pods?status.phase=Pending,spec.nodeName!="
		unbound    = "pods?status.phase=Pending,spec.nodeName="
		stuck      = "[{metadata: {name: web, namespace: shop, uid: u1}, spec: {nodeName: a}, status: {startTime: @1m}}]"
		failures   = "[{involvedObject: {uid: u1}, count: 3, firstTimestamp: @40s, lastTimestamp: @5s, message: no IP}]"
		callFailed = `500 failed calling webhook "w.example": failed to call webhook: x509: expired`
		ready      = "[{endpoints: [{conditions: {ready: true}}]}]"
		rejection  = " [ERROR] plugin/kubernetes: Failed to watch: failed to list *v1.Service: Unauthorized\n"
	)
	webhook := func(more string) string {
		return "[{metadata: {name: c}, webhooks: [{name: w.example, clientConfig: {service: {namespace: x, name: guard}}, " +
			"rules: [{operations: ['*'], apiGroups: ['*'], apiVersions: ['*'], resources: ['*']}], " + more + "}]}]"
	}
	broken := func(cause string) []fact.BrokenWebhook {
		return []fact.BrokenWebhook{{Kind: "ValidatingWebhookConfiguration", Configuration: "c", Name: "w.example", Resource: "pods", Namespace: "default", Service: "x/guard", Cause: cause}}
	}
	unavailable := func(reason, since string) string {
		return "[{metadata: {name: v1.x}, spec: {service: {namespace: x, name: guard}}, status: {conditions: [{type: Available, status: 'False', reason: " + reason + ", lastTransitionTime: " + since + "}]}}]"
	}
	for _, tt := range []struct {
		name string
		api  healthAPI
		want fact.Health
	}{
		{"healthy", nil, fact.Health{}},
		{"webhook with an expired certificate", healthAPI{validating: webhook(""), "POST pods": callFailed, "endpointslices": ready}, fact.Health{Webhooks: broken("x509: expired")}},
		{"broken webhook behind a quota", healthAPI{validating: webhook(""), "POST pods": "403 exceeded quota"},
			fact.Health{Webhooks: broken("Service x/guard has no ready endpoints"), Denials: []string{"exceeded quota"}}},
		{"webhook that denies on purpose", healthAPI{validating: webhook(""), "POST pods": "400 needs a team label", "endpointslices": ready}, fact.Health{Denials: []string{"needs a team label"}}},
		{"webhook that fails open", healthAPI{validating: webhook("failurePolicy: Ignore"), "POST pods": "403 no"}, fact.Health{Denials: []string{"no"}}},
		{"webhook for no namespace", healthAPI{validating: webhook("namespaceSelector: {matchLabels: {a: b}}"), "POST pods": "403 no"}, fact.Health{Denials: []string{"no"}}},
		{"forbidden query", healthAPI{"apiservices": "403 forbidden"}, fact.Health{Unchecked: []fact.Unchecked{{What: "the APIServices", Why: "forbidden"}}}},
		{"deleted role", healthAPI{"roles": "[]"}, fact.Health{RBAC: []fact.RBACDefect{{Kind: "Role", Name: "extension-apiserver-authentication-reader"}}}},
		{"expired Lease", healthAPI{"leases?metadata.name=kube-scheduler": "[{spec: {renewTime: '2020-01-02T03:03:05.000000Z', leaseDurationSeconds: 15, holderIdentity: a_1}}]"},
			fact.Health{Controllers: []fact.StalledController{{Component: scheduler, Lease: true, Leader: "a", Evidence: "its Lease was last renewed 1m0s ago"}}}},
		{"ignored ReplicaSet", healthAPI{"replicasets": "[{metadata: {name: web, namespace: shop, generation: 1, creationTimestamp: @5m}}]"},
			fact.Health{Controllers: []fact.StalledController{{Component: controllerManager, Evidence: "it has ignored a change of ReplicaSet shop/web for 5m0s"}}}},
		{"Deployment that just changed", healthAPI{"deployments": "[{metadata: {generation: 2, creationTimestamp: @5h, managedFields: [{time: @1s}]}, status: {observedGeneration: 1}}]"}, fact.Health{}},
		{"ignored pod", healthAPI{unbound: "[{metadata: {name: web, namespace: shop, creationTimestamp: @5m}, spec: {schedulerName: default-scheduler}}]"},
			fact.Health{Controllers: []fact.StalledController{{Component: scheduler, Evidence: "it has ignored pod shop/web for 5m0s"}}}},
		{"unschedulable pod", healthAPI{unbound: "[{metadata: {creationTimestamp: @5m}, spec: {schedulerName: default-scheduler}, status: {conditions: [{type: PodScheduled, status: 'False'}]}}]"}, fact.Health{}},
		{"sandbox fails", healthAPI{bound: stuck, "events": failures},
			fact.Health{Sandboxes: []fact.SandboxFailure{{Node: "a", Namespace: "shop", Pod: "web", Message: "no IP", Age: 5 * time.Second}}}},
		{"no kubelet picks a pod up", healthAPI{bound: "[{metadata: {name: web, namespace: shop, creationTimestamp: @5m}, spec: {nodeName: a}}]"},
			fact.Health{Unclaimed: []fact.DisputedPod{{Node: "a", Name: "shop/web", Age: 5 * time.Minute}}}},
		{"sandbox failed once", healthAPI{bound: stuck, "events": strings.Replace(failures, "count: 3", "count: 1", 1)}, fact.Health{}},
		{"events of an earlier pod", healthAPI{bound: strings.Replace(stuck, "u1", "u2", 1), "events": failures}, fact.Health{}},
		{"other pods start on the node", healthAPI{bound: stuck, "events": failures,
			"pods?spec.nodeName=a": "[{status: {conditions: [{type: PodReadyToStartContainers, status: 'True', lastTransitionTime: @20s}]}}]"}, fact.Health{}},
		{"APIService fails", healthAPI{"apiservices": unavailable("FailedDiscoveryCheck", "@5m")}, fact.Health{APIServices: []fact.UnavailableAPIService{{Name: "v1.x", Service: "x/guard"}}}},
		{"APIService whose pod just started", healthAPI{"apiservices": unavailable("FailedDiscoveryCheck", "@5m"),
			"endpointslices": "[{metadata: {annotations: {endpoints.kubernetes.io/last-change-trigger-time: '@2s'}}}]"}, fact.Health{}},
		{"CoreDNS gets 401", healthAPI{"log": "@50s" + rejection + "@5s" + rejection},
			fact.Health{DNSRejected: []fact.RejectedPod{{Name: "coredns-1", Node: "a", Message: "Failed to watch: failed to list *v1.Service: Unauthorized", Age: 5 * time.Second}}}},
		{"CoreDNS got 401 for a moment", healthAPI{"log": "@7s" + rejection + "@5s" + rejection}, fact.Health{}},
		{"CoreDNS has recovered", healthAPI{"log": "@110s" + rejection + "@70s" + rejection}, fact.Health{}},
		{"CoreDNS's pod was replaced", healthAPI{"log": `404 pods "coredns-1" not found`}, fact.Health{}},
		{"CoreDNS's container is being replaced", healthAPI{"log": `400 container "coredns" in pod "coredns-1" is waiting to start: ContainerCreating`}, fact.Health{}},
		{"CoreDNS's log is forbidden", healthAPI{"log": "403 forbidden"},
			fact.Health{Unchecked: []fact.Unchecked{{What: "whether CoreDNS can read the API", Why: "forbidden", Nodes: []string{"a"}}}}},
		{"ServiceAccount of CoreDNS is gone", healthAPI{"coredns": "404 not found"},
			fact.Health{DNSRejected: []fact.RejectedPod{{Name: "coredns-1", Node: "a", Message: "its ServiceAccount coredns was deleted, so its token is invalid"}}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			api, ca := healthyAPI(), newTestCA(t)
			for key, answer := range tt.api {
				api[key] = answer
			}
			got, err := newClient(t, ca, serve(t, ca, api.serve(t), "kubernetes.default.svc")).Health(testContext(t), true)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, got, cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// An API server fails one request to a kubelet after its client certificate was renewed.
func TestLogRequestIsRetried(t *testing.T) {
	const cause = "use of closed network connection"
	for failures, want := range map[int32][]fact.Unchecked{
		1: nil,
		2: {{What: "whether CoreDNS can read the API", Why: cause, Nodes: []string{"a"}}},
	} {
		var requests atomic.Int32
		ca, healthy := newTestCA(t), healthyAPI().serve(t)
		server := serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if path.Base(r.URL.Path) == "log" && requests.Add(1) <= failures {
				respondStatus(w, http.StatusInternalServerError, "", cause)
				return
			}
			healthy(w, r)
		}), "kubernetes.default.svc")
		got, err := newClient(t, ca, server).Health(testContext(t), true)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got.Unchecked); diff != "" {
			t.Errorf("with %d failed requests (-want +got):\n%s", failures, diff)
		}
	}
}

func TestInconclusive(t *testing.T) {
	ca := newTestCA(t)
	answers := func(code int) Server {
		return serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }), "127.0.0.1")
	}
	for name, tt := range map[string]struct {
		server Server
		want   bool
	}{
		"unauthorized":       {answers(http.StatusUnauthorized), true},
		"forbidden":          {answers(http.StatusForbidden), true},
		"another CA":         {serve(t, newTestCA(t), http.NotFoundHandler(), "127.0.0.1"), true},
		"not ready":          {answers(http.StatusInternalServerError), false},
		"connection refused": {gone("a"), false},
	} {
		t.Run(name, func(t *testing.T) {
			err := Instance{Server: tt.server, TLS: ca.clientTLS(t)}.Ready(context.Background(), nil)
			if err == nil || Inconclusive(err) != tt.want {
				t.Errorf("Inconclusive(%v) must be %t", err, tt.want)
			}
		})
	}
}

func TestKubeletsAreAskedOnlyWithTheirBinding(t *testing.T) {
	if text, err := os.ReadFile("../../templates/objects/apiserver-kubelet-client.yaml"); !strings.Contains(string(text), "name: "+kubeletBinding+"\n") {
		t.Fatalf("the template has no binding %s: %v", kubeletBinding, err)
	}
	for binding, want := range map[string]bool{"404 not found": false, "{apiVersion: meta.k8s.io/v1, kind: PartialObjectMetadata}": true} {
		api, ca := healthyAPI(), newTestCA(t)
		api[kubeletBinding], api["nodes"] = binding, "[{metadata: {name: a}, status: {conditions: [{type: Ready, status: 'True'}]}}]"
		var asked atomic.Bool
		mux := http.NewServeMux()
		mux.Handle("/", api.serve(t))
		mux.HandleFunc("/api/v1/nodes/a/proxy/", func(http.ResponseWriter, *http.Request) { asked.Store(true) })
		if _, err := newClient(t, ca, serve(t, ca, mux, "kubernetes.default.svc")).Health(testContext(t), false); err != nil || asked.Load() != want {
			t.Errorf("%s: the kubelet was asked: %t; error: %v", binding, asked.Load(), err)
		}
	}
}
