package e2e

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// scraperAccounts defines two service accounts. The first may read metrics, and the second has no
// permissions.
const scraperAccounts = `apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: unprivileged}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules: [{nonResourceURLs: [/metrics], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: default}]
`

// TestAddonsComponentMetrics turns metrics.expose on and off in a running cluster, and
// requests the metrics from another address, as Prometheus does.
func TestAddonsComponentMetrics(t *testing.T) {
	partOf(t, "addons")
	w := newWorld(t, "e2e-metrics", kubernetes("single")...)
	const (
		node    = "10.89.0.11"
		exposed = "\nmetrics {\n  expose = true\n}\n"
	)
	endpoints := []struct {
		url, metric   string
		authenticates bool
	}{
		{"http://" + node + ":2381/metrics", "etcd_server_has_leader", false},
		{"http://" + node + ":10249/metrics", "kubeproxy_sync_proxy_rules", false},
		{"https://" + node + ":10257/metrics", "workqueue_adds_total", true},
		{"https://" + node + ":10259/metrics", "scheduler_pending_pods", true},
	}
	unreachable := func(t *testing.T) {
		for _, e := range endpoints {
			if status, body := w.scrape(t, e.url, ""); status != 0 || !strings.Contains(body, "refused") {
				t.Errorf("%s: want a refused connection, got status %d: %.200s", e.url, status, body)
			}
		}
	}
	tell(t, []chapter{
		{"by default the metrics are served on loopback only", func(t *testing.T) {
			w.apply(t)
			w.create(t, scraperAccounts)
			unreachable(t)
		}},
		{"exposed metrics can be read with a token", func(t *testing.T) {
			w.edit(t, routesBlock, routesBlock+exposed)
			w.apply(t)
			w.settles(t, 2*time.Minute, "after the metrics are exposed")
			token := w.mustKubectl(t, "create", "token", "prometheus")
			for _, e := range endpoints {
				eventually(t, 2*time.Minute, e.url+" serves "+e.metric, func() string {
					if status, body := w.scrape(t, e.url, token); status != http.StatusOK || !strings.Contains(body, e.metric) {
						return fmt.Sprintf("status %d: %.200s", status, body)
					}
					return ""
				})
			}
		}},
		{"the controller manager and the scheduler require an authorized token", func(t *testing.T) {
			unprivileged := w.mustKubectl(t, "create", "token", "unprivileged")
			for _, e := range endpoints {
				for name, token := range map[string]string{"no token": "", "an invalid token": "invalid", "an unprivileged token": unprivileged} {
					status, body := w.scrape(t, e.url, token)
					denied := status == http.StatusUnauthorized || status == http.StatusForbidden
					if e.authenticates && !denied || !e.authenticates && status != http.StatusOK {
						t.Errorf("%s with %s: status %d: %.200s", e.url, name, status, body)
					}
				}
			}
		}},
		{"etcd serves no data without a client certificate", func(t *testing.T) {
			const query = `{"key": "AA==", "range_end": "AA==", "limit": 1}`
			if response, body := w.request(t, http.MethodPost, "http://"+node+":2381/v3/kv/range", query); response.StatusCode != http.StatusNotFound {
				t.Errorf("the metrics port: status %d: %.200s", response.StatusCode, body)
			}
			for _, scheme := range []string{"http", "https"} {
				if response, _ := w.request(t, http.MethodPost, scheme+"://"+node+":2379/v3/kv/range", query); response.StatusCode == http.StatusOK {
					t.Errorf("the client port answers over %s", scheme)
				}
			}
		}},
		{"the labels that kube-prometheus-stack selects lead to the node's address", func(t *testing.T) {
			for _, component := range []string{"kube-controller-manager", "kube-scheduler"} {
				eventually(t, 2*time.Minute, "the pod of "+component+" has the node's address", func() string {
					r := w.kubectl(t, "get", "pods", "-n", "kube-system", "-l", "component="+component, "-o", "jsonpath={.items[*].status.podIP}")
					if strings.TrimSpace(r.stdout) != node {
						return r.String()
					}
					return ""
				})
			}
		}},
		{"a pod reaches the metrics of etcd and kube-proxy", func(t *testing.T) {
			w.create(t, onEachNode("scraper", `[sleep, "1000000"]`))
			for _, e := range endpoints {
				if e.authenticates {
					continue // the toolbox's HTTP client can't send a token
				}
				eventually(t, 2*time.Minute, "a pod reads "+e.url, func() string {
					if r := w.kubectl(t, "exec", "daemonset/scraper", "--", "fetch", e.url); !strings.Contains(r.stdout, e.metric) {
						return fmt.Sprintf("exit code %d: %s", r.code, r.stderr)
					}
					return ""
				})
			}
		}},
		{"removing the block closes the ports", func(t *testing.T) {
			w.edit(t, exposed, "")
			w.apply(t)
			unreachable(t)
			w.settles(t, 2*time.Minute, "after the block is removed")
		}},
	})
}

// scrape requests a URL in the lab from the simulated workstation. It sends the bearer token if one
// is given. If the request fails, the status is 0 and the body is the error message.
func (w *world) scrape(t *testing.T, url, token string) (status int, body string) {
	t.Helper()
	// The controller manager and the scheduler serve self-signed certificates.
	transport := &http.Transport{DialContext: w.lab.DialContext, DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := (&http.Client{Timeout: 30 * time.Second, Transport: transport}).Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(content)
}
