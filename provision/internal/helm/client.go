package helm

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/kube"
	status "helm.sh/helm/v4/pkg/release/common"
	release "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage"
	"helm.sh/helm/v4/pkg/storage/driver"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// FieldManager is the server-side apply field manager for the objects of a release. The helm
// command uses the same name, so users can run `helm upgrade` and `helm rollback` without field
// conflicts.
const FieldManager = "helm"

// setFieldManager makes Helm use FieldManager. Helm reads the name only from a global variable,
// which defaults to the name of the executable.
var setFieldManager = sync.OnceFunc(func() { kube.ManagedFieldsManager = FieldManager })

// Client manages the releases of one cluster.
type Client struct {
	config   *rest.Config
	secrets  coreclient.SecretsGetter
	metadata metadata.Interface
}

// NewClient returns a Client without connecting. It reads no kubeconfig file and no environment
// variable.
func NewClient(config *rest.Config) (*Client, error) {
	setFieldManager()
	secrets, err := coreclient.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	objects, err := metadata.NewForConfig(config)
	return &Client{config, secrets, objects}, err
}

// APIVersions returns the sorted value of .Capabilities.APIVersions for templates.
func (c *Client) APIVersions(ctx context.Context) ([]string, error) {
	g, err := c.getter(ctx)
	if err != nil {
		return nil, err
	}
	versions, err := action.GetVersionSet(g.discovery)
	slices.Sort(versions)
	return versions, err
}

func (c *Client) storage(namespace string) *storage.Storage {
	secrets := driver.NewSecrets(c.secrets.Secrets(namespace))
	secrets.SetLogger(slog.DiscardHandler)
	store := storage.Init(secrets)
	store.SetLogger(slog.DiscardHandler)
	return store
}

// The history method returns a release's last deployed or uninstalled revision and all later
// revisions, latest first. Only these revisions can still have objects in the cluster. Older
// revisions are not downloaded.
func (c *Client) history(ctx context.Context, namespace, name string) ([]*release.Release, error) {
	list, err := c.metadata.Resource(corev1.SchemeGroupVersion.WithResource("secrets")).Namespace(namespace).
		List(ctx, metav1.ListOptions{LabelSelector: labels.Set{"owner": "helm", "name": name}.String()})
	if err != nil {
		return nil, err
	}
	var numbers []int
	for _, record := range list.Items {
		if number, err := strconv.Atoi(record.Labels["version"]); err == nil {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	var revisions []*release.Release
	for _, number := range slices.Backward(numbers) {
		found, err := c.storage(namespace).Get(name, number)
		if err != nil {
			return nil, fmt.Errorf("revision %d: %w", number, err)
		}
		r, ok := found.(*release.Release)
		if !ok || r.Info == nil {
			return nil, fmt.Errorf("revision %d has an unknown format", number)
		}
		revisions = append(revisions, r)
		if r.Info.Status == status.StatusDeployed || r.Info.Status == status.StatusUninstalled {
			break
		}
	}
	return revisions, nil
}

// getter implements action.RESTClientGetter, through which Helm gets its Kubernetes clients.
type getter struct {
	config    *rest.Config
	discovery discovery.CachedDiscoveryInterface
	mapper    meta.RESTMapper
}

// The getter method returns Kubernetes clients for Helm. Their requests are canceled when ctx is
// canceled. This is needed because Helm does not pass a context to its own requests.
func (c *Client) getter(ctx context.Context) (*getter, error) {
	config := rest.CopyConfig(c.config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return cancelable{ctx, next} })
	client, err := discovery.NewDiscoveryClientForConfig(config)
	if err != nil {
		return nil, err
	}
	cached := memory.NewMemCacheClient(client)
	return &getter{config, cached, restmapper.NewDeferredDiscoveryRESTMapper(cached)}, nil
}

func (g *getter) ToRESTConfig() (*rest.Config, error)    { return rest.CopyConfig(g.config), nil }
func (g *getter) ToRESTMapper() (meta.RESTMapper, error) { return g.mapper, nil }

func (g *getter) ToDiscoveryClient() (discovery.CachedDiscoveryInterface, error) {
	return g.discovery, nil
}

func (g *getter) ToRawKubeConfigLoader() clientcmd.ClientConfig {
	return clientcmd.NewDefaultClientConfig(clientcmdapi.Config{}, nil)
}

type cancelable struct {
	ctx  context.Context
	next http.RoundTripper
}

// RoundTrip implements http.RoundTripper. It cancels the request when c.ctx is canceled. It does
// not cancel the request on return, because the caller has not read the response body yet.
func (c cancelable) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(request.Context())
	stop := context.AfterFunc(c.ctx, cancel)
	context.AfterFunc(ctx, func() { stop() })
	return c.next.RoundTrip(request.WithContext(ctx))
}
