package daemons

import (
	"context"
	"fmt"
	"sync"
	"time"

	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"
	"sigs.k8s.io/yaml"

	"github.com/kinstall/kinstall/plan/resource"
	"github.com/kinstall/kinstall/provision/cluster"
	"github.com/kinstall/kinstall/provision/fleet"
	"github.com/kinstall/kinstall/provision/internal/step"
	"github.com/kinstall/kinstall/provision/shell"
)

// Tokens creates and deletes bootstrap tokens.
type Tokens interface {
	Create(ctx context.Context, lifetime time.Duration) (cluster.Token, error)
	Remove(ctx context.Context, token cluster.Token) error
}

// ClusterTokens implements Tokens with the Kubernetes API.
type ClusterTokens struct{ *step.Session }

// Create implements Tokens.
func (e ClusterTokens) Create(ctx context.Context, lifetime time.Duration) (token cluster.Token, err error) {
	err = e.Patch(ctx, func(ctx context.Context, client *cluster.Client) (err error) {
		// Wait for the controller manager, which signs CSRs, before any kubelet gets the token. If
		// a kubelet's CSR is not signed within a few seconds, the kubelet backs off for another 20
		// s.
		waiting, cancel := context.WithTimeout(ctx, e.Fleet.Scaled(step.PatchTimeout/2))
		defer cancel()
		client.AwaitControllers(waiting)
		token, err = client.CreateToken(ctx, lifetime)
		return err
	})
	return token, err
}

// Remove implements Tokens.
func (e ClusterTokens) Remove(ctx context.Context, token cluster.Token) error {
	return e.Patch(ctx, func(ctx context.Context, client *cluster.Client) error { return client.DeleteToken(ctx, token) })
}

const (
	// tokenLifetime is how long a bootstrap token is valid. Apply deletes its tokens when it ends,
	// so the lifetime matters mainly if the apply is killed.
	tokenLifetime = 15 * time.Minute
	// tokenUse is how long kinstall gives the same token to joining nodes. It is shorter than
	// tokenLifetime, so that the last node still has time to get its certificate.
	tokenUse = 5 * time.Minute
)

// bootstrapTokens holds the bootstrap tokens of one apply. A token is stored only in the cluster
// and on the joining nodes. It is removed from a node when the node has its certificate.
type bootstrapTokens struct {
	mu     sync.Mutex
	tokens []cluster.Token // newest last
	made   time.Time       // creation time of the newest token
}

// token returns a recent bootstrap token. Nodes that join at about the same time share a token.
func (ap *Appliers) token(ctx context.Context) (cluster.Token, error) {
	j := &ap.bootstrapTokens
	j.mu.Lock()
	defer j.mu.Unlock()
	if n := len(j.tokens); n > 0 && time.Since(j.made) < tokenUse {
		return j.tokens[n-1], nil
	}
	token, err := ap.Tokens.Create(ctx, ap.Fleet.Scaled(tokenLifetime))
	if err != nil {
		return cluster.Token{}, err
	}
	j.tokens, j.made = append(j.tokens, token), time.Now()
	return token, nil
}

// DeleteTokens deletes the bootstrap tokens of this apply. A token that can't be deleted stays valid until it expires.
func (ap *Appliers) DeleteTokens(ctx context.Context) {
	j := &ap.bootstrapTokens
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, token := range j.tokens {
		if err := ap.Tokens.Remove(ctx, token); err != nil {
			ap.Fleet.Options.Log(fmt.Sprintf("%s could not be deleted and stays valid for up to %s: %v", token, ap.Fleet.Scaled(tokenLifetime), err))
		}
	}
	j.tokens = nil
}

// bootstrapConfig returns a kubelet's bootstrap kubeconfig.
func bootstrapConfig(join resource.Join, token cluster.Token) ([]byte, error) {
	const name = "bootstrap"
	return yaml.Marshal(clientcmdv1.Config{
		APIVersion:     "v1",
		Kind:           "Config",
		Clusters:       []clientcmdv1.NamedCluster{{Name: name, Cluster: clientcmdv1.Cluster{Server: join.Server, CertificateAuthority: join.Authority}}},
		AuthInfos:      []clientcmdv1.NamedAuthInfo{{Name: name, AuthInfo: clientcmdv1.AuthInfo{Token: token.Bearer()}}},
		Contexts:       []clientcmdv1.NamedContext{{Name: name, Context: clientcmdv1.Context{Cluster: name, AuthInfo: name}}},
		CurrentContext: name,
	})
}

// bootstrapKubelet gives a kubelet a bootstrap token, with which the kubelet requests its client
// certificate. It also deletes the kubelet's existing certificate and key. They are unusable, but
// the kubelet would try them and ignore the token.
func (ap *Appliers) bootstrapKubelet(ctx context.Context, t *step.Task, c resource.RotatedCertificate, restart string) error {
	token, err := ap.token(ctx)
	if err != nil {
		return err
	}
	config, err := bootstrapConfig(*c.Join, token)
	if err != nil {
		return err
	}
	return t.Machine.WriteFile(ctx, fleet.FileWrite{
		Label: t.Label, Path: c.Join.File, Content: config, Own: resource.Ownership{Owner: "root", Group: "root", Mode: 0o600}, AnyBefore: true,
		Then: "rm -f -- " + shell.Join(c.Wanted.Path, c.Takes.Path, c.Takes.KeyPath) + "\n" + restart,
	})
}
