package cluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/kinstall/kinstall/plan/resource"
)

// Token is a bootstrap token
// (https://kubernetes.io/docs/reference/access-authn-authz/bootstrap-tokens/). Printing a Token
// never shows its secret; only the Bearer method returns it.
type Token struct {
	id     string // public; identifies the token and its user
	secret string
}

// String names the token without its secret.
func (t Token) String() string { return "bootstrap token " + t.id }

// GoString implements fmt.GoStringer.
func (t Token) GoString() string { return t.String() }

// Bearer returns the credential for the API.
func (t Token) Bearer() string { return t.id + "." + t.secret }

// The method object returns the name of the token's Secret.
func (t Token) object() string { return "bootstrap-token-" + t.id }

// CreateToken creates a bootstrap token with which kubelets request their first certificate.
//
// The expiry time must follow the API server's clock, not the local clock. CreateToken therefore
// creates the token disabled, and reads the creation timestamp that the server assigns. It then
// sets the expiry time and enables the token.
func (c *Client) CreateToken(ctx context.Context, lifetime time.Duration) (Token, error) {
	// The ID has 6 alphanumeric characters and the secret 16. Each character from rand.Text has
	// five random bits.
	token := Token{id: strings.ToLower(rand.Text()[:6]), secret: strings.ToLower(rand.Text()[:16])}
	created := &corev1.Secret{}
	err := c.retry(ctx, "create "+token.String(), apierrors.IsForbidden, func(ctx context.Context) error {
		secret := &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: token.object(), Namespace: metav1.NamespaceSystem},
			Type:       corev1.SecretTypeBootstrapToken,
			StringData: map[string]string{
				"description":       "made by kinstall for one apply",
				"token-id":          token.id,
				"token-secret":      token.secret,
				"auth-extra-groups": resource.JoinGroup,
			},
		}
		found, err := c.secrets.Create(ctx, secret, metav1.CreateOptions{FieldManager: FieldManager})
		if apierrors.IsAlreadyExists(err) { // the response to an earlier attempt was lost
			found, err = c.secrets.Get(ctx, token.object(), metav1.GetOptions{})
		}
		created = found
		return err
	})
	if err != nil {
		return Token{}, err
	}
	patch, err := json.Marshal(map[string]any{"stringData": map[string]string{
		"expiration":                     created.CreationTimestamp.UTC().Add(lifetime).Format(time.RFC3339),
		"usage-bootstrap-authentication": "true",
	}})
	if err != nil {
		return Token{}, err
	}
	err = c.retry(ctx, "enable "+token.String(), nil, func(ctx context.Context) error {
		_, err := c.secrets.Patch(ctx, token.object(), types.MergePatchType, patch, metav1.PatchOptions{FieldManager: FieldManager})
		return err
	})
	if err != nil {
		// Delete the token. If the patch was applied, the token is enabled. If not, the token has
		// no expiry time, so Kubernetes would never clean it up.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.factor.Times(tryTimeout))
		defer cancel()
		return Token{}, errors.Join(err, c.DeleteToken(ctx, token))
	}
	return token, nil
}

// AwaitControllers waits until a controller manager has created the default ServiceAccount in
// kube-system, or until ctx is done.
func (c *Client) AwaitControllers(ctx context.Context) {
	for {
		err := c.core.Get().Namespace(metav1.NamespaceSystem).Resource("serviceaccounts").Name("default").Do(ctx).Error()
		if !apierrors.IsNotFound(err) || !pause(ctx) {
			return
		}
	}
}

// DeleteToken deletes a token. A missing token is not an error.
func (c *Client) DeleteToken(ctx context.Context, token Token) error {
	return c.retry(ctx, fmt.Sprintf("delete %s", token), nil, func(ctx context.Context) error {
		err := c.secrets.Delete(ctx, token.object(), metav1.DeleteOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	})
}
