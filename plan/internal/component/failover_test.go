package component_test

import (
	"net/netip"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/internal/plantest"
	"github.com/kinstall/kinstall/plan/inventory"
)

func localBalancerWorld(t *testing.T) *proxyWorld {
	t.Helper()
	return newProxyWorld(t, withBalancer(t, plantest.OnEachNode), "/etc/haproxy/kinstall-local.cfg")
}

func TestFailoverFromSickServer(t *testing.T) {
	w := localBalancerWorld(t)
	open := w.connectAll()
	w.answer(hanging, "emei")
	w.await("down used used")
	w.expect("open connections", open(), "shaolin wudang")

	w.answer(ready, "emei")
	w.awaitChecks("emei", 6)
	w.expect("soon after the recovery", w.states(), "drained used used")

	w.answer(withoutEtcd, "shaolin", "wudang")
	w.await("used drained drained")
	w.expect("a new connection without a stable server", w.connect()(), "emei")
}

func TestFailoverKeepsSlowServers(t *testing.T) {
	w := localBalancerWorld(t)
	open := w.connectAll()
	w.answer(hanging, "emei", "shaolin", "wudang")
	w.awaitChecks("emei", 5)
	w.connectAll()
	w.answer(ready, "emei", "shaolin", "wudang")
	w.awaitChecks("emei", 6)
	w.expect("open connections", open(), "emei shaolin wudang")
	w.expect("after the recovery", w.states(), "used used used")
}

// If all servers answer in about the time of the check's timeout, chance decides which one is ready.
func TestFailoverKeepsFlappingServers(t *testing.T) {
	w := localBalancerWorld(t)
	open := w.connectAll()
	for range 2 {
		w.answer(withoutEtcd, "shaolin", "wudang")
		w.await("used drained drained")
		w.answer(ready, "shaolin", "wudang")
		w.awaitChecks("wudang", 5)
	}
	w.expect("after two short failures", w.states(), "used drained drained")
	w.answer(withoutEtcd, "emei")
	w.awaitChecks("emei", 11)
	w.expect("open connections", open(), "emei shaolin wudang")

	// A server that is never ready is still worse than the others.
	w.until("the end of the connection to emei", func() bool {
		for _, answer := range []string{withoutEtcd, ready, ready, ready} {
			w.answer(answer, "shaolin", "wudang")
			w.awaitChecks("wudang", 2)
		}
		return open() == "shaolin wudang"
	})
}

func TestFailoverAwaitsShutdown(t *testing.T) {
	w := localBalancerWorld(t)
	open := w.connectAll()
	w.answer(shuttingDown, "emei")
	w.await("drained used used")
	w.must(w.servers["emei"].Listener.Close())
	w.awaitChecks("wudang", 11)
	w.expect("open connections", open(), "emei shaolin wudang")
}

func TestFailoverBetweenMembers(t *testing.T) {
	w := newProxyWorld(t, withBalancer(t, plantest.NginxOnEmei), layout.EtcdProxyConfig)
	first := w.connect()
	w.expect("two connections", first()+" "+w.connect()(), "shaolin shaolin")
	w.answer(hanging, "shaolin")
	w.await("used down used")
	if latency := w.ask("get var proc.kinstall_latency1"); !strings.Contains(latency, "type=sint") {
		t.Errorf("HAProxy has not measured a check: %s", latency)
	}
	w.expect("the first connection", first(), "")
	w.answer(hanging, "emei", "wudang")
	w.await("used drained used") // the member that failed first is still the worst choice
	second := w.connect()
	w.answer(ready, "emei", "shaolin", "wudang")
	w.await("used used used")
	w.expect("the connection from during the fault, and a new one", second()+" "+w.connect()(), "wudang shaolin")
}

// A leader with a slow disk slows down all members, and each one fails a check at times.
func TestFailoverToSlowMembers(t *testing.T) {
	w := newProxyWorld(t, withBalancer(t, plantest.NginxOnEmei), layout.EtcdProxyConfig)
	request := w.connect()
	w.answer(slow, "emei", "wudang")
	w.answer(hanging, "shaolin")
	w.awaitChecks("shaolin", 4)
	w.expect("the connection after three failed checks", request(), "shaolin")
	w.await("used down used")
}

// The renewal script replaces the certificate of the checks in the running process.
func TestFailoverAfterRenewal(t *testing.T) {
	p := withBalancer(t, plantest.NginxOnEmei)
	w := newProxyWorld(t, p, layout.EtcdProxyConfig)
	w.write("new", w.certificate(2))
	branch := regexp.MustCompile(`(?s)\tproxy\)(.*?);;`).FindStringSubmatch(fileOnShaolin(p, layout.RenewalScript))[1]
	shell := exec.Command("sh", "-ec", `fail() { echo "$1"; exit 1; }; replace() { :; }; path=$PWD/kinstall-etcd-client.crt key=kinstall-etcd-client.key`+strings.ReplaceAll(branch, layout.EtcdProxySocket, "./s"))
	shell.Dir = w.dir
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	w.until("the new certificate", func() bool { return w.servers["emei"].serial.Load() == 2 })
	// A check that runs during the renewal would save its session, with the old certificate.
	w.awaitChecks("emei", 2)
	if w.servers["emei"].resumed.Load() {
		t.Error("a check has resumed a TLS session")
	}
}

// A host gives up the virtual IP if it is isolated, but not if the API servers are only unready.
func TestFailoverOfVirtualIP(t *testing.T) {
	p := withBalancer(t, inventory.LoadBalancer{Kind: inventory.BalancerHAProxy, Hosts: []string{"shaolin", "emei"}, Port: 8443, VirtualAddress: netip.MustParseAddr("10.88.0.40")})
	w := newProxyWorld(t, p, "/etc/haproxy/kinstall.cfg")
	script := w.write("keepalived.sh", []byte(strings.ReplaceAll(fileOnShaolin(p, layout.KeepalivedScript), "8443", w.port)))
	givesUp := func() bool { return exec.Command("sh", script, "answers").Run() != nil }
	w.answer(withoutEtcd, "emei", "shaolin", "wudang")
	w.awaitChecks("emei", 4)
	if givesUp() {
		t.Error("the host gives up the address although it reaches its neighbors")
	}
	w.servers["emei"].Close()
	w.servers["wudang"].Close()
	w.until("a failure of the script", givesUp)
	w.answer(ready, "shaolin")
	w.until("a success of the script", func() bool { return !givesUp() })
}
