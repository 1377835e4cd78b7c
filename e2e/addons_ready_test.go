package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/kinstall/kinstall/e2e/components"
)

// TestReadyAddons runs the examples of docs/guides/addons.md unchanged.
func TestReadyAddons(t *testing.T) {
	partOf(t, "addons")
	w := newWorld(t, "e2e-ready", kubernetes("addons")...)
	inMirror(t, (*components.Builder).BuildAddons)
	if err := os.CopyFS(filepath.Join(w.dir, "addons"), os.DirFS("../inventories/addons")); err != nil {
		t.Fatal(err)
	}
	example := func(words string) string { return w.example(t, "guides/addons.md", words) }
	w.edit(t, routesBlock, routesBlock+example("addons/ingress.yaml")+example("addons/team.yaml")+example("addons/node-local-dns.yaml"))
	w.edit(t, "\nkubelet {\n  settings = {\n", strings.TrimSuffix(example("clusterDNS"), "  }\n}\n")) // merge the example with the lab's kubelet settings
	w.apply(t)
	w.unchanged(t)
	w.create(t, shop)
	w.mustKubectl(t, "wait", "-n", "shop", "pod/web", "--for=condition=Ready", "--timeout=2m")

	t.Run("an ingress is reached through the load balancer", func(t *testing.T) {
		w.answers(t, "http://10.89.0.11/", "open for business")
		w.answers(t, "https://10.89.0.11/", "open for business")
	})
	t.Run("the quota refuses a pod too many", func(t *testing.T) {
		for i, name := range []string{"fits", "too-many"} {
			r := w.kubectl(t, "run", "-n", "shop", name, "--image=none", `--overrides={"spec":{"containers":[{"name":"big","image":"none","resources":{"requests":{"cpu":"7"}}}]}}`)
			if r.code != i || strings.Contains(r.stderr, "exceeded quota") != (i == 1) {
				t.Errorf("%s: %s", name, r)
			}
		}
	})
	t.Run("a pod asks the cache of its own node", func(t *testing.T) {
		inPod := func(command string) result {
			return w.kubectl(t, "exec", "-n", "shop", "web", "--", "sh", "-c", command)
		}
		eventually(t, time.Minute, "names are resolved", func() string {
			if r := inPod("for i in 1 2 3 4 5 6 7 8; do nslookup -type=a web.shop.svc.cluster.local || exit; done"); r.code != 0 {
				return r.String()
			}
			return ""
		})
		for node, own := range map[string]bool{"hengshan": true, "huashan": false} {
			cache := w.mustKubectl(t, "get", "pods", "-n", "kube-system", "-l", "k8s-app=node-local-dns", "--field-selector=spec.nodeName="+node, "-o", "jsonpath={.items[0].status.podIP}")
			if r := inPod("wget -qO- http://" + cache + ":9153/metrics"); r.code != 0 || strings.Contains(r.stdout, "coredns_cache_hits_total{") != own {
				t.Errorf("the cache of %s: %s", node, r)
			}
		}
	})
	t.Run("what the API would refuse is named with its line, before its namespace is made", func(t *testing.T) {
		team, err := os.ReadFile("../inventories/addons/team.yaml")
		if err != nil {
			t.Fatal(err)
		}
		for memory, want := range map[string]string{"16 GB": "addons/team.yaml:16", "-16Gi": "addons/team.yaml:10"} {
			w.put(t, "addons/team.yaml", []byte(strings.NewReplacer("16Gi", memory, "shop", "search").Replace(string(team))), 0o600)
			r := w.run(t, "apply", "-yes", w.inventory)
			if r.code != 1 || !strings.Contains(strings.Join(strings.Fields(r.stdout+r.stderr), ""), want) || w.kubectl(t, "get", "namespace", "search").code == 0 {
				t.Errorf("%s: %s", memory, r)
			}
		}
	})
}

const shop = `apiVersion: v1
kind: Pod
metadata: {name: web, namespace: shop, labels: {app: web}}
spec:
  nodeName: hengshan
  containers:
  - name: toolbox
    image: kinstall.example/toolbox:1
    command: [sh, -c, "echo open for business >/tmp/index.html && exec httpd -f -p 8080 -h /tmp"]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {selector: {app: web}, ports: [{port: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web, namespace: shop}
spec:
  rules:
  - http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}
`
