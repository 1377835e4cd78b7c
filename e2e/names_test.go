package e2e

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// namesForPods checks that pods resolve the names of hosts, and names in a domain that an external
// DNS server serves. It also checks that CoreDNS runs on several nodes.
func namesForPods(t *testing.T, w *world) {
	t.Helper()
	server := w.dnsServer(t, map[string]string{"intranet.corp.example.": "10.91.0.11"})
	const before = "dns {\n  upstreams = [\"none\"]\n}"
	w.edit(t, before, fmt.Sprintf("dns {\n  upstreams = [\"none\"]\n  nodes     = true\n  replicas  = 3\n  spread    = [\"topology.kubernetes.io/zone\"]\n\n  stub \"corp.example\" {\n    servers = [%q]\n  }\n}", server))
	w.apply(t)
	w.settles(t, time.Minute, "once CoreDNS is ready with it")
	pod := podsByNode(t, w, "noise")["yandang"].name
	// Resolve each name by fetching a URL on port 1. Nothing listens there, so the HTTP client
	// fails, and its error message shows the resolved address.
	for name, address := range map[string]string{"lushan": "10.91.0.12", "hengshan": "10.91.0.11", "intranet.corp.example": "10.91.0.11"} {
		took := eventually(t, 3*time.Minute, "a pod resolves "+name, func() string {
			r := w.kubectl(t, "exec", pod, "--", "fetch", "http://"+name+":1/")
			if strings.Contains(r.stderr, "dial tcp "+address+":1: connect: connection refused") {
				return ""
			}
			return r.String()
		})
		t.Logf("%s is %s, after %s", name, address, took.Round(time.Second))
	}
	if got := w.mustKubectl(t, "exec", pod, "--", "fetch", "http://noise.default.svc.cluster.local"); got == "" {
		t.Error("services have no names any more")
	}
	// Don't expect one CoreDNS pod per node. There may be fewer nodes than replicas.
	eventually(t, time.Minute, "three pods of CoreDNS on several nodes", func() string {
		nodes := strings.Fields(w.mustKubectl(t, "-n", "kube-system", "get", "pods", "-l", "k8s-app=kube-dns", "--field-selector", "status.phase=Running", "-o", "jsonpath={.items[*].spec.nodeName}"))
		slices.Sort(nodes)
		if len(nodes) != 3 || len(slices.Compact(slices.Clone(nodes))) < 2 {
			return fmt.Sprintf("on %q", nodes)
		}
		return ""
	})
}

// dnsServer starts a DNS server on the simulated workstation, and returns its address. The argument
// "names" maps each name that the server resolves to an IP address.
func (w *world) dnsServer(t *testing.T, names map[string]string) (address string) {
	t.Helper()
	conn, err := w.lab.ListenPacket("udp4", outside+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		buffer := make([]byte, 1500)
		for {
			n, from, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			if answer := answerTo(buffer[:n], names); answer != nil {
				_, _ = conn.WriteTo(answer, from)
			}
		}
	}()
	return conn.LocalAddr().String()
}

// answerTo returns the response to a DNS query (RFC 1035, section 4.1). It answers A queries for
// the names, and returns no record for other types.
func answerTo(query []byte, names map[string]string) []byte {
	const header = 12
	var name strings.Builder
	at := header
	for at < len(query) && query[at] != 0 {
		end := at + 1 + int(query[at])
		if end >= len(query) {
			return nil
		}
		name.WriteString(strings.ToLower(string(query[at+1:end])) + ".")
		at = end
	}
	if at+5 > len(query) {
		return nil
	}
	answer := append([]byte{query[0], query[1], 0x84, 0, 0, 1, 0, 0, 0, 0, 0, 0}, query[header:at+5]...)
	address, known := names[name.String()]
	switch {
	case !known:
		answer[3] = 3 // NXDOMAIN
	case binary.BigEndian.Uint16(query[at+1:]) == 1:
		answer[7] = 1
		answer = append(answer, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 30, 0, 4)
		answer = append(answer, netip.MustParseAddr(address).AsSlice()...)
	}
	return answer
}
