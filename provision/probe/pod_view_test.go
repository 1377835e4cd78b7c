package probe

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/kinstall/kinstall/plan/fact"
)

// nameService starts a DNS server on a TCP port that answers every query with these addresses.
func nameService(t *testing.T, compressed bool, addresses ...string) (port int) {
	t.Helper()
	return listen(t, func(conn net.Conn) {
		var length uint16
		if binary.Read(conn, binary.BigEndian, &length) != nil {
			return
		}
		question := make([]byte, length)
		if _, err := io.ReadFull(conn, question); err != nil {
			return
		}
		if want := []byte("\x0dnetwork-check\x0bkube-system\x03svc\x07cluster\x05local\x00\x00\x01\x00\x01"); !bytes.Equal(question[12:], want) {
			t.Errorf("the question is %q", question)
		}
		reply := append([]byte{question[0], question[1], 0x85, 0x80, 0, 1, 0, byte(len(addresses)), 0, 0, 0, 0}, question[12:]...)
		for _, a := range addresses {
			name := question[12 : len(question)-4]
			if compressed {
				name = []byte{0xc0, 12}
			}
			reply = append(append(append(reply, name...), 0, 1, 0, 1, 0, 0, 0, 5, 0, 4), net.ParseIP(a).To4()...)
		}
		_ = binary.Write(conn, binary.BigEndian, uint16(len(reply)))
		_, _ = conn.Write(reply)
		time.Sleep(time.Second) // keep the connection open, like a real server
	})
}

// echoUDP answers each datagram at a port, until the returned connection is closed.
func echoUDP(t *testing.T, port int) net.PacketConn {
	t.Helper()
	conn, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	go func() {
		for message := make([]byte, 512); ; {
			n, from, err := conn.ReadFrom(message)
			if err != nil {
				return
			}
			_, _ = conn.WriteTo(message[:n], from)
		}
	}()
	return conn
}

func listen(t *testing.T, serve func(net.Conn)) (port int) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				serve(conn)
			}()
		}
	}()
	return listener.Addr().(*net.TCPAddr).Port
}

const checkedPod = "kube-system/network-check"

func viewQuery(peers ...string) []fact.Query {
	return []fact.Query{{Kind: fact.KindPodView, Name: checkedPod, Args: append([]string{"10.96.0.1", "10.96.0.10", "network-check.kube-system.svc.cluster.local"}, peers...)}}
}

// viewMachine returns a machine with a pod in the test's own network namespace. Cluster addresses
// are mapped to local ports.
func viewMachine(t *testing.T, shell []string, ports map[string]int) *podMachine {
	t.Helper()
	m := newPodMachine(t, shell)
	const uid = "01234567-0123-0123-0123-0123456789ab"
	m.log(t, "kube-system_network-check-old12_f1234567-0123-0123-0123-0123456789ab", "", time.Hour)
	m.log(t, "kube-system_network-check-x7k2p_"+uid, "", time.Minute)
	m.process(t, 90, "containerd-shim", "S", "0::/kubepods/besteffort/pod"+uid, 10)
	m.process(t, 100, "pause", "S", "0::/kubepods.slice/kubepods-besteffort-pod01234567_0123_0123_0123_0123456789ab.slice/x", 10)
	write(t, filepath.Join(m.processes, "100/net/fib_trie"), "Local:\n  +-- 10.244.2.0/24 2 0 2\n     |-- 10.244.2.7\n        /32 host LOCAL\n", 0o644)
	own, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Skip(err)
	}
	for pid, namespace := range map[string]string{"90": own, "100": "net:[1]"} {
		if err := os.MkdirAll(filepath.Join(m.processes, pid, "ns"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(namespace, filepath.Join(m.processes, pid, "ns/net")); err != nil {
			t.Fatal(err)
		}
	}
	script := "case \"$1 $2 $3 $4 $5\" in '-t 100 -n bash -c') ;; '-t '*' -n bash -c') echo 'bash: connect: Network is unreachable'; exit 1 ;; *) echo \"$*\"; exit 1 ;; esac\ncase $7:$8 in\n"
	for address, port := range ports {
		run := fmt.Sprintf(`shift 5; script=$1; shift 3; exec bash -c "$script" 127.0.0.1 %d "$@"`, port)
		if port == 0 {
			run = "echo 'bash: connect: No route to host'; exit 1"
		}
		script += fmt.Sprintf("%s) %s ;;\n", address, run)
	}
	m.program(t, "nsenter", script+"*) echo \"not to be asked: $7:$8\"; exit 1 ;;\nesac")
	return m
}

// Pod connectivity is tested from the pod's network namespace. The pod connects to one other pod:
// the one whose address follows its own in the sorted DNS response.
func TestPodView(t *testing.T) {
	open := listen(t, func(net.Conn) {})
	closed := 0
	if l, err := net.Listen("tcp", "127.0.0.1:0"); err == nil { // find a port on which nothing listens
		closed = l.Addr().(*net.TCPAddr).Port
		l.Close()
	}
	for name, shell := range shells(t) {
		for _, compressed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s compressed=%t", name, compressed), func(t *testing.T) {
				dns := nameService(t, compressed, "10.244.3.2", "10.244.2.7", "10.244.1.9")
				udp := echoUDP(t, dns)
				m := viewMachine(t, shell, map[string]int{"10.96.0.1:443": open, "10.96.0.10:53": dns, "10.244.3.2:9": closed, "10.244.0.4:9": 0})
				set, err := m.probe(t, viewQuery("10.244.0.4"))
				if err != nil {
					t.Fatal(err)
				}
				want := fact.PodView{API: fact.Answers, Host: fact.Silent, DNS: fact.Answers, Peers: map[string]fact.Reply{"10.244.3.2": fact.Refuses, "10.244.0.4": fact.Silent}}
				got, err := set.PodView(checkedPod)
				if !slices.ContainsFunc(got.Evidence, func(line string) bool { return strings.HasPrefix(line, "checked") }) {
					t.Errorf("no evidence about the silent pod: %q", got.Evidence)
				}
				if got.Evidence = nil; err != nil || !cmp.Equal(want, got) { // the rest of it describes this computer
					t.Errorf("%v (-want +got):\n%s", err, cmp.Diff(want, got))
				}
				udp.Close()
				if set, err = m.probe(t, viewQuery()); err != nil {
					t.Fatal(err)
				}
				if got, _ := set.PodView(checkedPod); got.DNS != fact.Refuses {
					t.Errorf("with a closed UDP port, DNS %s", got.DNS)
				}
			})
		}
	}
}

// A host without the test pod reports no connectivity results. Invalid query arguments are
// rejected.
func TestPodViewWithoutPods(t *testing.T) {
	m := newPodMachine(t, shells(t)["sh"])
	set, err := m.probe(t, viewQuery())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := set.PodView(checkedPod); err != nil || !cmp.Equal(fact.PodView{}, got) {
		t.Errorf("%+v, %v", got, err)
	}
	for _, args := range [][]string{nil, {"10.96.0.1", "x", "a.b"}, {"10.96.0.1", "10.96.0.10", "a b"}, {"-", "-", "", "$(x)"}} {
		if _, err := Script([]fact.Query{{Kind: fact.KindPodView, Name: checkedPod, Args: args}}, "10.0.0.1"); err == nil {
			t.Errorf("asked with %q", args)
		}
	}
}

func TestMissingServiceRules(t *testing.T) {
	for _, c := range []struct{ api, program, script, want string }{
		{"10.96.0.1", "iptables", `[ "$4" = nat ] && echo -A KUBE-SERVICES -d 10.96.0.1/32`, ""},
		{"10.96.0.1", "iptables", `[ "$4" = nat ] && echo -A KUBE-SERVICES -d 10.96.0.10/32`, "no-rules"},
		{"10.96.0.1", "iptables", `[ "$4" = nat ] || echo -A KUBE-SERVICES -d 10.96.0.1/32 -j REJECT`, "no-endpoints"},
		{"10.96.0.1", "iptables", "exit 4", ""}, // another program holds the lock
		{"fd00::1", "ip6tables", `[ "$4" = nat ] && echo -A KUBE-SERVICES -d fd00::1/128`, ""},
		{"fd00::1", "nft", `[ "$3 $5" = "ip6 service-ips" ] && echo fd00::1 . tcp . 443`, ""},
		{"fd00::1", "nft", "exit 1", "no-rules"},
	} {
		m := viewMachine(t, shells(t)["sh"], nil)
		for _, program := range []string{"iptables", "ip6tables", "nft"} {
			m.program(t, program, "exit 1")
		}
		m.program(t, c.program, c.script)
		set, err := m.probe(t, []fact.Query{{Kind: fact.KindPodView, Name: checkedPod, Args: []string{c.api, "-", ""}}})
		if err != nil {
			t.Fatal(err)
		}
		view, _ := set.PodView(checkedPod)
		if got := slices.DeleteFunc(view.Evidence, func(line string) bool { return !strings.HasPrefix(line, "no-") }); strings.Join(got, " ") != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// Cilium can deny a connection to a Service without backends. An error of nsenter says nothing about the network.
func TestDeniedConnection(t *testing.T) {
	for message, want := range map[string]fact.Reply{
		"bash: connect: Operation not permitted":                            fact.Silent,
		"nsenter: reassociate to namespace failed: Operation not permitted": "",
	} {
		m := viewMachine(t, shells(t)["sh"], nil)
		m.program(t, "nsenter", "echo '"+message+"' >&2; exit 1")
		set, err := m.probe(t, viewQuery())
		if err != nil {
			t.Fatal(err)
		}
		if view, _ := set.PodView(checkedPod); view.API != want {
			t.Errorf("%s: got %q, want %q", message, view.API, want)
		}
	}
}
