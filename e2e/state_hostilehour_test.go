package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The constant askers is the manifest template for a client pod on one node. Ten times per second,
// the pod queries the other node's pod, the API and the cluster DNS over the pod network. It logs
// failures to files on the host.
const askers = `
apiVersion: v1
kind: Service
metadata: {name: on-%[1]s}
spec:
  clusterIP: %[2]s
  selector: {on: %[1]s}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: on-%[1]s}
spec:
  selector: {matchLabels: {on: %[1]s}}
  template:
    metadata: {labels: {on: %[1]s, app: asker}}
    spec:
      nodeName: %[1]s
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      volumes: [{name: asker, hostPath: {path: /var/lib/asker}}]
      containers:
      - name: toolbox
        image: kinstall.example/toolbox:1
        imagePullPolicy: IfNotPresent
        volumeMounts: [{name: asker, mountPath: /asker}]
        command:
        - sh
        - -c
        - |
          trap 'exit 0' TERM
          ask() { tail -f /dev/null | /asker/pulse /var/run/secrets/kubernetes.io/serviceaccount/ca.crt kubernetes.default.svc "$2" 2>>/asker/$1.log; }
          mkdir -p /www && hostname >/www/index.html
          httpd -f -p 8080 -h /www &
          ask pods http://%[3]s/ & ask API 10.96.0.1:443 & ask DNS dns:kubernetes.default.svc.cluster.local. &
          wait
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
`

// The variable asks lists the targets that the client pods query. Each target has a log file with
// the same name.
var asks = []string{"pods", "API", "DNS"}

// hostileHour holds the state of TestStateHostileHour, which disturbs the host huashan and measures
// the outages.
type hostileHour struct {
	*world
	nodes map[string]string // the cluster IP of the Service for each node's pod
	table strings.Builder
}

// The method lost counts the failed requests of a node's pod since the given time, by target.
func (h *hostileHour) lost(t *testing.T, node string, since time.Time) map[string]int {
	t.Helper()
	counts := map[string]int{}
	for line := range strings.Lines(h.ssh(t, node, `cd /var/lib/asker; for f in *.log; do sed "s/^/${f%.log} /" "$f"; done`)) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		if begun, err := strconv.ParseInt(words[1], 10, 64); err == nil && time.Unix(0, begun).After(since) {
			counts[words[0]]++
		}
	}
	return counts
}

// The method calm waits until several seconds pass in which no pod loses a request.
func (h *hostileHour) calm(t *testing.T, limit time.Duration) {
	t.Helper()
	const quiet = 8 * time.Second // longer than a request may take
	eventually(t, limit, "pods, API and DNS answer", func() string {
		for node := range h.nodes {
			r := h.kubectl(t, "get", "deployment", "on-"+node, "-o", "jsonpath={.status.readyReplicas}")
			if r.stdout != "1" {
				return "the pod on " + node + " is not ready: " + r.String()
			}
		}
		since := time.Now()
		time.Sleep(quiet)
		for node := range h.nodes {
			if lost := h.lost(t, node, since); len(lost) > 0 {
				return fmt.Sprintf("%s lost %v", node, lost)
			}
		}
		return ""
	})
}

// The method befalls runs a subtest that causes one disturbance and waits for recovery. It adds a
// row to the result table with the outages, in seconds, that the pods on both nodes saw.
func (h *hostileHour) befalls(t *testing.T, what string, happen func(*testing.T)) {
	t.Helper()
	t.Run(what, func(t *testing.T) {
		begin := time.Now()
		happen(t)
		h.calm(t, 5*time.Minute)
		row := fmt.Sprintf("| %s |", what)
		for _, node := range []string{"shaolin", "huashan"} {
			lost := h.lost(t, node, begin)
			for _, ask := range asks {
				row += fmt.Sprintf(" %.1f |", float64(lost[ask])/10)
			}
		}
		t.Log(row) // log each row at once, so that an aborted run still has results
		h.table.WriteString(row + "\n")
	})
}

// TestStateHostileHour applies a series of disturbances to a node of a running cluster. It prints
// the outages of the pods on both nodes, in the format of the table in
// docs/concepts/reliability.md.
func TestStateHostileHour(t *testing.T) {
	partOf(t, "states")
	w := newWorld(t, "e2e-hostile", kubernetes("hosts")...)
	s := &hostsStory{world: w, blocks: map[string]string{}}
	for _, host := range []string{"wudang", "emei", "hengshan"} {
		s.remove(t, host)
	}
	w.apply(t)
	passes(t, w)
}

// The function passes runs all disturbances on an installed cluster, and logs the table of outages.
func passes(t *testing.T, w *world) {
	t.Helper()
	h := &hostileHour{world: w, nodes: map[string]string{"shaolin": "10.96.77.11", "huashan": "10.96.77.14"}}
	p := newAsker(t, w)
	for node, other := range map[string]string{"shaolin": "huashan", "huashan": "shaolin"} {
		p.place(t, node)
		// In a container, stopping root's user manager can hang for two minutes, and block logins.
		w.ssh(t, node, "loginctl enable-linger root")
		w.ssh(t, node, "mkdir -p /var/lib/asker && mv /run/pulse /var/lib/asker/")
		w.create(t, fmt.Sprintf(askers, node, h.nodes[node], h.nodes[other]))
	}
	h.calm(t, 3*time.Minute)
	t.Log("whole at first")

	for _, d := range disturbances() {
		h.befalls(t, d.name, func(t *testing.T) {
			since := w.now(t, "huashan")
			w.ssh(t, "huashan", d.does)
			w.setAgain(t, "huashan", since, d.again)
		})
	}
	on := func(does string) func(*testing.T) { return func(t *testing.T) { w.ssh(t, "huashan", does) } }
	h.befalls(t, "containerd and the kubelet are restarted", on("systemctl restart containerd.service kubelet.service"))
	h.befalls(t, "systemd itself is updated", on("systemctl daemon-reexec; systemctl try-restart systemd-networkd.service NetworkManager.service systemd-journald.service"))
	h.befalls(t, "the cable is pulled for 20 s", func(t *testing.T) {
		cut := time.Now()
		if err := w.lab.Cut(t.Context(), "huashan"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second) // duration of the network outage
		if err := w.lab.Heal(t.Context(), "huashan"); err != nil {
			t.Fatal(err)
		}
		if h.lost(t, "shaolin", cut)["pods"] == 0 {
			t.Error("the client pod did not notice the outage, so it measures nothing")
		}
	})
	h.befalls(t, "the worker is rebooted", func(t *testing.T) {
		if err := w.lab.Reboot(t.Context(), "huashan"); err != nil {
			t.Fatal(err)
		}
	})
	h.befalls(t, "the only control-plane node is rebooted", func(t *testing.T) {
		if err := w.lab.Reboot(t.Context(), "shaolin"); err != nil {
			t.Fatal(err)
		}
	})
	w.settles(t, 2*time.Minute, "after all of it")
	t.Logf("seconds without an answer\n| what befalls huashan | shaolin: pods | API | DNS | huashan: pods | API | DNS |\n|---|---|---|---|---|---|---|\n%s", h.table.String())
}
