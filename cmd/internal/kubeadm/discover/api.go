package discover

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	corev1 "k8s.io/api/core/v1"
	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/cmd/internal/kubeadm/convert"
)

// readCluster inspects a control-plane node, and reads the cluster's objects from its API server.
func (m *machine) readCluster(ctx context.Context) (*convert.Cluster, error) {
	if err := m.inspect(ctx); err != nil {
		return nil, err
	}
	for {
		address, kubeconfig, refusal := convert.Access(m.host)
		if wanted := m.host.Wanted(); len(wanted) > 0 {
			if err := m.readPaths(ctx, wanted); err != nil {
				return nil, err
			}
			continue
		}
		if refusal != nil {
			return nil, fmt.Errorf("%s: %w", m.host.Hostname, refusal)
		}
		cluster, err := m.readObjects(ctx, address, kubeconfig)
		if err != nil {
			return nil, fmt.Errorf("%s: can't read the cluster from the API server at %s: %w\ncheck that `kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes` works on that host; `kubeadm certs renew admin.conf` renews its certificate", m.host.Hostname, address, err)
		}
		return cluster, nil
	}
}

// credentials uses only the certificates that are embedded in a kubeconfig. The kubeconfig comes
// from a host, so its paths and credential plugins must not be used on the workstation.
func credentials(kubeconfig []byte) (*tls.Config, error) {
	invalid := errors.New("admin.conf has no embedded CA, client certificate and key")
	var config clientcmdv1.Config
	if yaml.Unmarshal(kubeconfig, &config) != nil || len(config.Clusters) == 0 || len(config.AuthInfos) == 0 {
		return nil, invalid
	}
	user := config.AuthInfos[0].AuthInfo
	pair, err := tls.X509KeyPair(user.ClientCertificateData, user.ClientKeyData)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(config.Clusters[0].Cluster.CertificateAuthorityData) {
		return nil, invalid
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, MinVersion: tls.VersionTLS12}, nil
}

func (m *machine) readObjects(ctx context.Context, address string, kubeconfig []byte) (*convert.Cluster, error) {
	config, err := credentials(kubeconfig)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{TLSClientConfig: config, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return m.connection.DialContext(ctx, network, address)
	}}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: timeout}
	get := func(ctx context.Context, path string, into any) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://kubernetes"+path, nil)
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		switch response.StatusCode {
		case http.StatusOK:
			return json.NewDecoder(io.LimitReader(response.Body, maxOutput)).Decode(into)
		case http.StatusNotFound:
			return nil
		}
		return fmt.Errorf("GET %s: %s", path, response.Status)
	}

	cluster := &convert.Cluster{}
	for next, more := "", true; more; more = next != "" {
		var page corev1.NodeList
		if err := get(ctx, "/api/v1/nodes?limit=500&continue="+url.QueryEscape(next), &page); err != nil {
			return nil, err
		}
		cluster.Nodes, next = append(cluster.Nodes, page.Items...), page.Continue
	}
	const core, apps = "/api/v1/namespaces/kube-system/", "/apis/apps/v1/namespaces/kube-system/"
	for path, into := range map[string]any{
		core + "configmaps/kubeadm-config": &cluster.KubeadmConfig, core + "configmaps/kube-proxy": &cluster.ProxyConfig, core + "configmaps/coredns": &cluster.DNSConfig,
		core + "services": &cluster.Services, core + "services/kube-dns": &cluster.DNSService, apps + "daemonsets/kube-proxy": &cluster.Proxy, apps + "deployments/coredns": &cluster.DNS,
	} {
		if err := get(ctx, path, into); err != nil {
			return nil, err
		}
	}
	cluster.KubeletConfigs = make([]json.RawMessage, len(cluster.Nodes))
	return cluster, Reader{Parallelism: parallelKubelets}.each(len(cluster.Nodes), func(i int) error {
		ctx, cancel := context.WithTimeout(ctx, kubeletTimeout)
		defer cancel()
		_ = get(ctx, "/api/v1/nodes/"+url.PathEscape(cluster.Nodes[i].Name)+"/proxy/configz", &cluster.KubeletConfigs[i]) // the conversion notes a missing answer
		return nil
	})
}

const (
	parallelKubelets = 32
	kubeletTimeout   = 10 * time.Second
)
