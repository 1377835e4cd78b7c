package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/e2e/pulse"
)

// writes starts a client that creates ten ConfigMaps per second in the namespace "writes", through
// an API address. The returned function stops it, checks that no acknowledged write is lost, and
// returns the result of the requests.
func (w *world) writes(t *testing.T, kubeconfig, server string) func() pulse.Seen {
	t.Helper()
	var config struct {
		Clusters []struct {
			Cluster struct {
				CA []byte `json:"certificate-authority-data"`
			}
		}
		Users []struct {
			User struct {
				Certificate []byte `json:"client-certificate-data"`
				Key         []byte `json:"client-key-data"`
			}
		}
	}
	if err := yaml.Unmarshal(must(os.ReadFile(kubeconfig)), &config); err != nil {
		t.Fatal(err)
	}
	roots, user := x509.NewCertPool(), config.Users[0].User
	roots.AppendCertsFromPEM(config.Clusters[0].Cluster.CA)
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DialContext: w.lab.DialContext, ForceAttemptHTTP2: true,
		TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{must(tls.X509KeyPair(user.Certificate, user.Key))}},
	}}
	var mu sync.Mutex
	var acknowledged []string
	stopWriter := pulse.Start(func() error {
		object := fmt.Sprintf(`{"metadata":{"name":"w%d"}}`, time.Now().UnixNano())
		post := func() (*http.Response, error) {
			return client.Post("https://"+server+"/api/v1/namespaces/writes/configmaps", "application/json", strings.NewReader(object))
		}
		response, err := post()
		// An API server that is shutting down asks its clients to retry, and client-go does so.
		if err == nil && response.StatusCode == http.StatusServiceUnavailable && response.Header.Get("Retry-After") != "" {
			t.Logf("%s with Retry-After at %s", response.Status, time.Now().Format(time.TimeOnly))
			response.Body.Close()
			time.Sleep(time.Second) // the value of Retry-After
			response, err = post()
		}
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusCreated {
			return errors.Join(err, fmt.Errorf("%s: %s", response.Status, body))
		}
		var created struct{ Metadata struct{ UID string } }
		if err := yaml.Unmarshal(body, &created); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		acknowledged = append(acknowledged, created.Metadata.UID)
		return nil
	})
	stopWriter = sync.OnceValue(stopWriter)
	t.Cleanup(func() { stopWriter() })
	eventually(t, time.Minute, "an acknowledged write", func() string {
		mu.Lock()
		defer mu.Unlock()
		if len(acknowledged) == 0 {
			return "there is none"
		}
		return ""
	})
	return func() pulse.Seen {
		t.Helper()
		seen := stopWriter()
		client.CloseIdleConnections()
		var pauses []string
		for _, a := range seen.Absences {
			pauses = append(pauses, fmt.Sprintf("%.1f s at %s", a.Until.Sub(a.From).Seconds(), a.From.Format(time.TimeOnly)))
		}
		t.Logf("the API: %d writes acknowledged, %d failed; pauses: %q", len(acknowledged), len(seen.Lost), pauses)
		stored := w.mustKubectl(t, "--server", "https://"+server, "--request-timeout=1m", "-n", "writes", "get", "configmaps", "-o", "jsonpath={.items[*].metadata.uid}")
		for _, uid := range acknowledged {
			if !strings.Contains(stored, uid) {
				t.Fatalf("the acknowledged ConfigMap %s is lost", uid)
			}
		}
		return seen
	}
}
