package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestVitalsNeedARead(t *testing.T) {
	ca := newTestCA(t)
	for code, serves := range map[int]bool{http.StatusOK: true, http.StatusGatewayTimeout: false} {
		server := serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/readyz" {
				w.WriteHeader(code)
			}
		}), "127.0.0.1")
		if err := (Instance{Server: server, TLS: ca.clientTLS(t)}).Serves(testContext(t)); (err == nil) != serves {
			t.Errorf("%d: %v", code, err)
		}
	}
}

func TestVitalsBlameOnlyAMinorityOfKubelets(t *testing.T) {
	ca := newTestCA(t)
	client := newClient(t, ca, serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, "/dead") {
			respondStatus(w, http.StatusServiceUnavailable, metav1.StatusReasonServiceUnavailable, "connect: no route to host")
		}
	}), "kubernetes.default.svc"))
	for nodes, want := range map[string][]string{"a dead b": {"dead"}, "a dead-1 dead-2": nil} {
		if got := client.SilentKubelets(testContext(t), strings.Fields(nodes), time.Hour); !slices.Equal(got, want) {
			t.Errorf("%s: got %v", nodes, got)
		}
	}
}

func TestVitalsIgnoreOneStall(t *testing.T) {
	ca := newTestCA(t)
	for now, want := range map[Syncs]time.Duration{{104, 100, 3}: time.Second / 2, {104, 103, 3}: 0} {
		server := serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "%s_bucket{le=\"0.128\"} %g\n%[1]s_sum %[3]g\n%[1]s_count %[4]g\n", "etcd_disk_wal_fsync_duration_seconds", now.fast, now.seconds, now.calls)
		}), "127.0.0.1")
		if got := (Syncs{100, 100, 1}).SlowSince(testContext(t), Member{ClientURL: "https://" + server.Address, Dial: server.Dial}, ca.clientTLS(t)); got != want {
			t.Errorf("%v: got %s, want %s", now, got, want)
		}
	}
}

func TestFirstServing(t *testing.T) {
	ca := newTestCA(t)
	for names, want := range map[string]string{"a b": "a", "unready b": "b", "hanging unready c": "c", "unready unready": ""} {
		var servers []Instance
		headStart := time.Hour
		for name := range strings.FieldsSeq(names) {
			server := serve(t, ca, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch name {
				case "hanging":
					<-r.Context().Done()
				case "unready":
					w.WriteHeader(http.StatusInternalServerError)
				}
			}), "127.0.0.1")
			if server.Name = name; name == "hanging" {
				headStart = time.Millisecond
			}
			servers = append(servers, Instance{Server: server, TLS: ca.clientTLS(t)})
		}
		if got := FirstServing(testContext(t), servers, headStart); got != want {
			t.Errorf("%s: got %q, want %q", names, got, want)
		}
	}
}
