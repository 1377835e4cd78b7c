package component_test

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/csv"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kinstall/kinstall/plan"
	"github.com/kinstall/kinstall/plan/resource"
)

// The answers of a checkedServer to /readyz.
const (
	ready        = "ok"
	slow         = "slow"
	hanging      = "hanging"
	withoutEtcd  = "[-]etcd failed: reason withheld"
	shuttingDown = "[-]shutdown failed: reason withheld"
)

// checkedServer answers /readyz as it is told, and all other requests with its name.
type checkedServer struct {
	*httptest.Server
	readyz atomic.Value
	checks atomic.Int64
	serial atomic.Int64 // of the last check's client certificate
	// resumed is set if a check has resumed a TLS session, and so has sent no certificate.
	resumed atomic.Bool
}

// proxyWorld is a real HAProxy with a rendered configuration, in front of three checkedServers.
type proxyWorld struct {
	*testing.T
	dir, port string
	key       *ecdsa.PrivateKey
	roots     *x509.CertPool
	servers   map[string]*checkedServer
}

func (w *proxyWorld) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *proxyWorld) write(name string, content []byte) string {
	w.must(os.WriteFile(filepath.Join(w.dir, name), content, 0o600))
	return filepath.Join(w.dir, name)
}

// certificate returns a self-signed certificate for all servers and clients.
func (w *proxyWorld) certificate(serial int64) []byte {
	c := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"emei", "shaolin", "wudang"}}
	c.Subject.CommonName = "test"
	der, err := x509.CreateCertificate(rand.Reader, c, c, w.key.Public(), w.key)
	w.must(err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func fileOnShaolin(p *plan.Plan, path string) string {
	i := slices.IndexFunc(p.Steps, func(s plan.Step) bool { return s.ID() == plan.NewStepID("shaolin", resource.File{Path: path}.ID()) })
	return p.Steps[i].Resource.(resource.File).Content
}

// newProxyWorld runs a configuration file of the host shaolin. It replaces only paths and addresses.
func newProxyWorld(t *testing.T, p *plan.Plan, path string) *proxyWorld {
	t.Helper()
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip(err)
	}
	if os.Getenv("KINSTALL_TESTS") == "" {
		t.Skip("part of make test-lab")
	}
	t.Parallel()
	w := &proxyWorld{T: t, dir: t.TempDir(), roots: x509.NewCertPool(), servers: map[string]*checkedServer{}}
	var err error
	w.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	w.must(err)
	der, err := x509.MarshalECPrivateKey(w.key)
	w.must(err)
	certificate, key := w.certificate(1), pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
	for _, name := range []string{"kinstall-ca.crt", "kinstall-etcd-ca.crt"} {
		w.write(name, certificate)
	}
	w.write("kinstall-etcd-client.key", key)
	w.write("kinstall-etcd-client.pem", slices.Concat(certificate, key))
	w.roots.AppendCertsFromPEM(certificate)
	pair, err := tls.X509KeyPair(certificate, key)
	w.must(err)

	config := "global\n    stats socket admin.sock level admin\n" + fileOnShaolin(p, path)
	replace := func(pattern, with string) { config = regexp.MustCompile(pattern).ReplaceAllString(config, with) }
	for _, name := range []string{"emei", "shaolin", "wudang"} {
		replace(`server `+name+` \S+`, "server "+name+" "+w.serve(name, pair))
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	w.must(err)
	_, w.port, _ = net.SplitHostPort(free.Addr().String())
	w.must(free.Close())
	replace(`\b(2378|7443|8443)\b`, w.port)
	replace(`bind \*`, "bind 127.0.0.1")
	replace(`/etc/haproxy/`, w.dir+"/")
	replace(`(?m)^    (user |group |log /|stats socket /|maxconn ).*\n`, "")
	replace(`socket admin.sock`, "socket unix@"+w.dir+"/s")

	var output strings.Builder
	haproxy := exec.CommandContext(t.Context(), "haproxy", "-db", "-n", "100", "-f", w.write("haproxy.cfg", []byte(config)))
	haproxy.Stderr = &output
	w.must(haproxy.Start())
	t.Cleanup(func() {
		if _ = haproxy.Wait(); t.Failed() {
			t.Log(&output)
		}
	})
	w.awaitChecks("wudang", 2)
	w.await("used used used")
	return w
}

// serve starts a server, and returns its address.
func (w *proxyWorld) serve(name string, pair tls.Certificate) string {
	s := &checkedServer{}
	s.readyz.Store(ready)
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/readyz" {
			out.Header().Set("Server", name)
			return
		}
		answer := s.readyz.Load().(string)
		s.resumed.CompareAndSwap(false, r.TLS.DidResume)
		s.checks.Add(1)
		for _, c := range r.TLS.PeerCertificates {
			s.serial.Store(c.SerialNumber.Int64())
		}
		switch answer {
		case ready:
			fmt.Fprint(out, answer)
		case slow:
			time.Sleep(700 * time.Millisecond)
			fmt.Fprint(out, ready)
		case hanging:
			<-r.Context().Done()
		default: // long enough for chunked encoding, like the answer of an API server
			http.Error(out, strings.Repeat("[+]poststarthook/start-informers ok\n", 70)+answer, http.StatusInternalServerError)
		}
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert}
	s.StartTLS()
	w.Cleanup(s.Close)
	w.servers[name] = s
	return s.Listener.Addr().String()
}

func (w *proxyWorld) answer(readyz string, names ...string) {
	for _, name := range names {
		w.servers[name].readyz.Store(readyz)
	}
}

func (w *proxyWorld) until(what string, done func() bool) {
	w.Helper()
	for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			w.Fatalf("timed out waiting for %s; the servers are %s", what, w.states())
		}
	}
}

// awaitChecks waits until a server has received n more checks.
func (w *proxyWorld) awaitChecks(name string, n int64) {
	w.Helper()
	n += w.servers[name].checks.Load()
	w.until("checks of "+name, func() bool { return w.servers[name].checks.Load() >= n })
}

// ask sends a command to HAProxy's socket.
func (w *proxyWorld) ask(command string) string {
	conn, err := net.Dial("unix", w.dir+"/s")
	w.must(err)
	defer conn.Close()
	fmt.Fprintln(conn, command)
	answer, err := io.ReadAll(conn)
	w.must(err)
	return string(answer)
}

// states returns "used", "drained" or "down" for emei, shaolin and wudang.
func (w *proxyWorld) states() string {
	rows, err := csv.NewReader(strings.NewReader(w.ask("show stat"))).ReadAll()
	w.must(err)
	state := map[string]string{}
	for _, row := range rows {
		switch {
		case row[0] != "kinstall-apiserver" && row[0] != "kinstall-etcd":
		case strings.HasPrefix(row[slices.Index(rows[0], "status")], "DOWN"):
			state[row[1]] = "down"
		case row[slices.Index(rows[0], "weight")] == "0":
			state[row[1]] = "drained"
		default:
			state[row[1]] = "used"
		}
	}
	return state["emei"] + " " + state["shaolin"] + " " + state["wudang"]
}

func (w *proxyWorld) await(states string) {
	w.Helper()
	w.until(states, func() bool { return w.states() == states })
}

// connect opens a connection. The result sends a request over it, and returns the name of the server
// that answers, or "" if the connection is closed.
func (w *proxyWorld) connect() func() string {
	w.Helper()
	conn, err := tls.Dial("tcp", "127.0.0.1:"+w.port, &tls.Config{RootCAs: w.roots, ServerName: "emei"})
	w.must(err)
	w.Cleanup(func() { _ = conn.Close() })
	return func() string {
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: test\r\n\r\n")
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return ""
		}
		defer response.Body.Close()
		return response.Header.Get("Server")
	}
}

// connectAll opens a connection to each server. The result lists the servers whose connection is open.
func (w *proxyWorld) connectAll() func() string {
	requests := []func() string{w.connect(), w.connect(), w.connect()}
	open := func() string {
		var names []string
		for _, request := range requests {
			names = append(names, request())
		}
		slices.Sort(names)
		return strings.TrimSpace(strings.Join(names, " "))
	}
	w.expect("the first connections", open(), "emei shaolin wudang")
	return open
}

func (w *proxyWorld) expect(what, got, want string) {
	w.Helper()
	if got != want {
		w.Fatalf("%s: %q, want %q", what, got, want)
	}
}
