package e2e

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// localBalancer is the API address on each node with the "local" load balancer.
const localBalancer = "127.0.0.1:7443"

// The type asker runs a client program that sends ten requests per second, each over a new
// connection. The program is built once per test.
type asker struct {
	w      *world
	binary string
}

func newAsker(t *testing.T, w *world) asker {
	t.Helper()
	p := asker{w, filepath.Join(t.TempDir(), "pulse")}
	build := exec.Command("go", "build", "-o", p.binary, "./pulse/ask")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return p
}

// The method place copies the client program to a machine.
func (p asker) place(t *testing.T, machine string) {
	t.Helper()
	binary, err := os.Open(p.binary)
	if err != nil {
		t.Fatal(err)
	}
	defer binary.Close()
	ssh := p.w.lab.SSH(t.Context(), machine, "cat >/run/pulse && chmod 755 /run/pulse")
	ssh.Stdin = binary
	if out, err := ssh.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", machine, err, out)
	}
}

// The type asked holds the result of the requests to one server.
type asked struct {
	what          string
	count, failed int
	away          float64 // the longest outage, in seconds
	lost          []lostRequest
}

// lostRequest is a failed request.
type lostRequest struct {
	begun time.Time
	cause string
}

func (a asked) String() string {
	return fmt.Sprintf("%s: %d of %d requests lost, at 10 a second; the longest time without an answer %.1f s", a.what, a.failed, a.count, a.away)
}

// The method from starts a client that sends requests to an address. The client runs on the given
// machine, or on the simulated workstation if the machine name is "". The returned function stops
// the client and returns the result.
func (p asker) from(t *testing.T, what, machine, name, address string) func() asked {
	t.Helper()
	var client *exec.Cmd
	if machine == "" {
		client = p.w.lab.Exec(t.Context(), p.binary, filepath.Join(p.w.dir, "pki", "kubernetes-ca.crt"), name, address)
	} else {
		client = p.w.lab.SSH(t.Context(), machine, fmt.Sprintf("/run/pulse /etc/kubernetes/pki/ca.crt %s %s", name, address))
	}
	var stdout, stderr bytes.Buffer
	client.Stdout, client.Stderr = &stdout, &stderr
	until, err := client.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := client.Start(); err != nil {
		t.Fatal(err)
	}
	return func() asked {
		t.Helper()
		if err := until.Close(); err != nil {
			t.Error(err)
		}
		if err := client.Wait(); err != nil {
			t.Fatalf("pulse: %v\n%s", err, stderr.String())
		}
		a := asked{what: what}
		var server string
		if n, err := fmt.Sscan(stdout.String(), &server, &a.count, &a.failed, &a.away); n != 4 || a.count == 0 {
			t.Fatalf("pulse printed %q: %v", stdout.String(), err)
		}
		t.Log(a)
		for line := range strings.Lines(stderr.String()) {
			at, cause, _ := strings.Cut(strings.TrimSpace(line), " ")
			if begun, err := strconv.ParseInt(at, 10, 64); err == nil {
				a.lost = append(a.lost, lostRequest{time.Unix(0, begun), cause})
			}
		}
		return a
	}
}

// The method lossless fails the test if any request failed.
func (a asked) lossless(t *testing.T) {
	t.Helper()
	for _, l := range a.lost {
		t.Errorf("%s: begun at %s: %s", a.what, l.begun.Format("15:04:05.000"), l.cause)
	}
	if a.failed != len(a.lost) {
		t.Errorf("%s: %d requests lost, %d told of", a.what, a.failed, len(a.lost))
	}
}

// losesNoneAfter fails the test if any request was sent after the power cut and was lost. A few
// requests that were already in flight may be lost, because a TCP load balancer cannot replay them
// to another server.
func (a asked) losesNoneAfter(t *testing.T, cut time.Time) {
	t.Helper()
	inFlight := 0
	for _, l := range a.lost {
		if l.begun.After(cut) {
			t.Errorf("%s: begun %.3f s after the power was gone: %s", a.what, l.begun.Sub(cut).Seconds(), l.cause)
		} else {
			inFlight++
			t.Logf("%s: in flight, begun %.3f s before: %s", a.what, cut.Sub(l.begun).Seconds(), l.cause)
		}
	}
	if inFlight > 3 { // 3 is about the number of requests that one API server receives per second
		t.Errorf("%s: %d requests were in flight", a.what, inFlight)
	}
}

// The method refused counts the connection errors that a node's kubelet and kube-proxy logged since
// the given time.
func (w *world) refused(t *testing.T, node, since string) int {
	t.Helper()
	n, err := strconv.Atoi(w.ssh(t, node, fmt.Sprintf(
		"journalctl --no-pager -o cat --since %q -u kubelet -u kube-proxy | grep -c -e 'connection refused' -e 'no route to host' -e 'i/o timeout' -e 'connection reset' || true", since)))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func (w *world) now(t *testing.T, machine string) string {
	t.Helper()
	return w.ssh(t, machine, "date '+%Y-%m-%d %H:%M:%S'")
}

// The method back checks that a control-plane node has recovered: its API server responds and its
// node is Ready. It returns "" on success, or else a description of the check that failed.
func (w *world) back(t *testing.T, host string, since time.Time) string {
	t.Helper()
	server := "https://" + net.JoinHostPort(addresses[host], "6443")
	if r := w.kubectl(t, "--server", server, "get", "--raw", "/readyz"); r.stdout != "ok" {
		return r.String()
	}
	r := w.kubectl(t, "--server", server, "get", "node", host, "-o", `jsonpath={.status.conditions[?(@.type=="Ready")].status} {.status.conditions[?(@.type=="Ready")].lastHeartbeatTime}`)
	if seen, ok := strings.CutPrefix(r.stdout, "True "); !ok || !after(seen, since) {
		return r.String()
	}
	return ""
}

// TestAvailabilityKinds migrates a running cluster from nginx to HAProxy on the same host and port,
// and then to a load balancer on each node. No request fails.
func TestAvailabilityKinds(t *testing.T) {
	partOf(t, "availability")
	w := newWorld(t, "availability-kinds", kubernetes("cluster")...)
	w.apply(t)
	p := newAsker(t, w)
	people := net.JoinHostPort(addresses["emei"], "8443")
	tell(t, []chapter{
		{"from nginx to HAProxy", func(t *testing.T) {
			w.edit(t, `load_balancer "nginx"`, `load_balancer "haproxy"`)
			done := p.from(t, "through the balancer", "", "kubernetes.default.svc", people)
			r := w.apply(t)
			t.Logf("%d changes in %s", len(changed(r.stdout)), r.elapsed.Round(100*time.Millisecond))
			done().lossless(t)
			w.unchanged(t)
			if active := w.ssh(t, "emei", "systemctl is-active nginx haproxy || true"); active != "inactive\nactive" {
				t.Errorf("nginx and haproxy are %q", active)
			}
		}},
		{"a flag of all API servers", func(t *testing.T) {
			w.edit(t, "dns {", "api_server {\n  args = { v = \"1\" }\n}\n\ndns {")
			done := p.from(t, "through HAProxy", "", "kubernetes.default.svc", people)
			var servers []func() asked
			for _, host := range masters {
				servers = append(servers, p.from(t, "the API server on "+host, "", "kubernetes.default.svc", net.JoinHostPort(addresses[host], "6443")))
			}
			r := w.apply(t)
			t.Logf("%d changes in %s", len(changed(r.stdout)), r.elapsed.Round(100*time.Millisecond))
			done().lossless(t)
			for _, server := range servers {
				if a := server(); a.away > 15 {
					t.Errorf("%s", a)
				}
			}
		}},
		{"to a balancer on each node", func(t *testing.T) {
			w.edit(t, "load_balancer \"haproxy\" {\n  hosts = [\"emei\"]\n  port  = 8443\n}", "")
			w.edit(t, `"kubernetes.default.svc:8443"`, `"shaolin:6443"`)
			since := w.now(t, "huashan")
			done := p.from(t, "people, at a master", "", "kubernetes.default.svc", net.JoinHostPort(addresses["shaolin"], "6443"))
			r := w.apply(t)
			t.Logf("%d changes in %s", len(changed(r.stdout)), r.elapsed.Round(100*time.Millisecond))
			done().lossless(t)
			if n := w.refused(t, "huashan", since); n > 0 {
				t.Errorf("programs of huashan were refused %d times", n)
			}
			w.unchanged(t)
			if active := w.ssh(t, "emei", "systemctl is-active haproxy || true"); active != "inactive" {
				t.Errorf("haproxy on emei is %s", active)
			}
			for _, file := range []string{"/etc/kubernetes/kubelet.conf", "/var/lib/kube-proxy/kubeconfig.conf"} {
				if w.ssh(t, "huashan", "grep -c https://"+localBalancer+" "+file) != "1" {
					t.Errorf("%s on huashan dials something else", file)
				}
			}
		}},
	})
}

// TestAvailabilityLocal cuts the power of each control-plane node, one at a time, and updates all
// API servers. Meanwhile a node sends requests through its local load balancer.
func TestAvailabilityLocal(t *testing.T) {
	partOf(t, "availability")
	w := newWorld(t, "availability-local", kubernetes("cluster")...)
	w.edit(t, "load_balancer \"nginx\" {\n  hosts = [\"emei\"]\n  port  = 8443\n}", "")
	w.edit(t, `"kubernetes.default.svc:8443"`, `"shaolin:6443"`)
	r := w.apply(t)
	t.Logf("from nothing: %s", r.elapsed.Round(100*time.Millisecond))
	w.unchanged(t)
	for host, want := range map[string]string{"huashan": "inactive\nactive", "emei": "inactive\nactive"} {
		if active := w.ssh(t, host, "systemctl is-active haproxy kinstall-balancer || true"); active != want {
			t.Errorf("%s: haproxy and kinstall-balancer are %q", host, active)
		}
	}
	p := newAsker(t, w)
	p.place(t, "huashan")
	node := func(t *testing.T) func() asked {
		return p.from(t, "a node", "huashan", "127.0.0.1", localBalancer)
	}
	story := []chapter{{"a flag of all API servers", func(t *testing.T) {
		w.edit(t, "dns {", "api_server {\n  args = { v = \"1\" }\n}\n\ndns {")
		done := node(t)
		r := w.apply(t)
		t.Logf("%d changes in %s", len(changed(r.stdout)), r.elapsed.Round(100*time.Millisecond))
		done().lossless(t)
	}}, {"HAProxy is patched on a control-plane node", func(t *testing.T) {
		w.ssh(t, "wudang", offerBalancer)
		done := node(t)
		t.Log(w.mustRun(t, "reboot", w.inventory, "-yes", "-upgrade-packages", "-if-required", "-limit", "wudang"))
		done().lossless(t)
		w.expectPatchedBalancer(t, "wudang")
	}}}
	for _, host := range masters {
		story = append(story, chapter{"power of " + host, func(t *testing.T) {
			begin := time.Now()
			done := node(t)
			if err := w.lab.Stop(t.Context(), host); err != nil {
				t.Fatal(err)
			}
			cut := time.Now()
			time.Sleep(20 * time.Second) // leave the machine powered off for a while
			if err := w.lab.Start(t.Context(), host); err != nil {
				t.Fatal(err)
			}
			eventually(t, 3*time.Minute, host+" heals by itself", func() string { return w.back(t, host, begin) })
			done().losesNoneAfter(t, cut)
			if ready := w.mustKubectl(t, "--server", "https://"+addresses[host]+":6443", "get", "node", "huashan", "-o", `jsonpath={.status.conditions[?(@.type=="Ready")].status}`); ready != "True" {
				t.Errorf("huashan's Ready is %s", ready)
			}
		}})
	}
	tell(t, story)
}
