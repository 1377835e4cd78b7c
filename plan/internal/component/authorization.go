package component

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/apis/apiserver"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"

	"github.com/kinstall/kinstall/plan/hardening"
	"github.com/kinstall/kinstall/plan/internal/layout"
	"github.com/kinstall/kinstall/plan/inventory"
)

const authorizationKind = "AuthorizationConfiguration"

// authorization configures the API server's authorizers: with a configuration file if there are
// webhooks, and with flags otherwise.
func (c *Compiler) authorization(h inventory.Host, p *policies) {
	a := c.Inventory.Authorization
	if a == nil {
		p.flags["authorization-mode"] = "Node,RBAC"
		return
	}
	if len(a.Webhooks) == 0 {
		p.flags["authorization-mode"] = strings.Join(authorizerTypes(a), ",")
	} else {
		content := written(authorizationConfig(a))
		p.add("authorization-config", c.private(h.Name, layout.AuthorizationFile, content, false))
	}
	for _, w := range a.Webhooks {
		p.files = append(p.files, c.private(h.Name, WebhookFile(w.Name), c.operatorFile(w.KubeconfigFile), true))
	}
	if abacPolicies(a) != "" {
		p.add("authorization-policy-file", c.private(h.Name, layout.AbacFile, c.operatorFile(a.ABACPolicyFile), false))
	}
}

// abacPolicies returns the path of the ABAC policy file, or "" if there is none or ABAC is not
// allowed.
func abacPolicies(a *inventory.Authorization) string {
	if a != nil && a.AllowABAC {
		return a.ABACPolicyFile
	}
	return ""
}

// WebhookFile returns the path of an authorization webhook's kubeconfig on the host.
func WebhookFile(name string) string {
	return layout.APIServerDirectory + "/authorization-" + name + ".kubeconfig"
}

// authorizerTypes returns the authorizers other than webhooks, in the order in which API servers
// consult them.
func authorizerTypes(a *inventory.Authorization) []string {
	types := []string{"Node", "RBAC"}
	if abacPolicies(a) != "" {
		types = append(types, "ABAC")
	}
	return types
}

// authorizationConfig returns the API server's ordered list of authorizers. The Node authorizer is
// first, so that no other authorizer can deny the requests that it allows to kubelets. Each webhook
// comes before or after RBAC. A webhook before RBAC can deny a request that RBAC would allow.
func authorizationConfig(a *inventory.Authorization) *apiserverv1.AuthorizationConfiguration {
	config := &apiserverv1.AuthorizationConfiguration{TypeMeta: metav1.TypeMeta{APIVersion: apiserverv1.SchemeGroupVersion.String(), Kind: authorizationKind}}
	webhooks := func(before bool) {
		for _, w := range a.Webhooks {
			if w.BeforeRBAC == before {
				config.Authorizers = append(config.Authorizers, authorizer(w))
			}
		}
	}
	for _, t := range authorizerTypes(a) {
		if t == "RBAC" {
			webhooks(true)
		}
		config.Authorizers = append(config.Authorizers, apiserverv1.AuthorizerConfiguration{Type: t, Name: strings.ToLower(t)})
		if t == "RBAC" {
			webhooks(false)
		}
	}
	return config
}

// authorizer converts a webhook to the API server's configuration type.
func authorizer(w *inventory.AuthorizationWebhook) apiserverv1.AuthorizerConfiguration {
	file := WebhookFile(w.Name)
	conditions := []apiserverv1.WebhookMatchCondition{}
	if w.BeforeRBAC {
		for _, expression := range WithoutTheCluster() {
			conditions = append(conditions, apiserverv1.WebhookMatchCondition{Expression: expression})
		}
	}
	for _, expression := range w.MatchConditions {
		if c := (apiserverv1.WebhookMatchCondition{Expression: expression}); !slices.Contains(conditions, c) {
			conditions = append(conditions, c)
		}
	}
	return apiserverv1.AuthorizerConfiguration{Type: string(apiserver.TypeWebhook), Name: w.Name, Webhook: &apiserverv1.WebhookConfiguration{
		AuthorizedTTL:                            metav1.Duration{Duration: w.AuthorizedTTL},
		UnauthorizedTTL:                          metav1.Duration{Duration: w.UnauthorizedTTL},
		Timeout:                                  metav1.Duration{Duration: w.Timeout},
		SubjectAccessReviewVersion:               "v1",
		MatchConditionSubjectAccessReviewVersion: "v1",
		FailurePolicy:                            w.FailurePolicy,
		ConnectionInfo:                           apiserverv1.WebhookConnectionInfo{Type: apiserver.AuthorizationWebhookConnectionInfoTypeKubeConfigFile, KubeConfigFile: &file},
		MatchConditions:                          conditions,
	}}
}

// WithoutTheCluster returns CEL match conditions that keep the cluster's own requests from being
// sent to an authorization webhook. Otherwise a webhook that denies requests or is down would make
// the API servers' health probes fail. It would also block the controllers that could restart the
// webhook.
func WithoutTheCluster() []string {
	list := func(words ...string) string { return "['" + strings.Join(words, "', '") + "']" }
	return []string{
		fmt.Sprintf("!has(request.user) || !(request.user in %s)", list(userKubeletClient, userController, userKubeProxy, userScheduler)),
		fmt.Sprintf("!has(request.groups) || !request.groups.exists(g, g in %s || g.startsWith('system:bootstrappers'))", list("system:masters", groupNodes, "system:serviceaccounts:kube-system")),
		fmt.Sprintf("!has(request.nonResourceAttributes) || !has(request.nonResourceAttributes.path) || !%s.exists(p, request.nonResourceAttributes.path == p || request.nonResourceAttributes.path.startsWith(p + '/'))",
			list(hardening.HealthPaths()...)),
	}
}

// abacPolicy is one line of an ABAC policy file
// (https://kubernetes.io/docs/reference/access-authn-authz/abac/). The type is defined here because
// Kubernetes publishes no Go type for it.
type abacPolicy struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Spec       struct {
		User            string `json:"user"`
		Group           string `json:"group"`
		Readonly        bool   `json:"readonly"`
		APIGroup        string `json:"apiGroup"`
		Resource        string `json:"resource"`
		Namespace       string `json:"namespace"`
		NonResourcePath string `json:"nonResourcePath"`
	} `json:"spec"`
}

// AbacProblems validates an ABAC policy file line by line. It also rejects policies that can never
// match: an API server accepts them, but they are always mistakes.
func AbacProblems(content []byte) []FileProblem {
	const version = "abac.authorization.kubernetes.io/v1beta1"
	var problems []FileProblem
	number, policies := 0, 0
	for line := range bytes.Lines(content) {
		number++
		text := bytes.TrimSpace(line)
		if len(text) == 0 || text[0] == '#' {
			continue
		}
		policies++
		var p abacPolicy
		if text[0] != '{' {
			problems = append(problems, FileProblem{number, "expected one policy in JSON, on a line of its own"})
			continue
		}
		wrong := decodeStrict(text, &p, func(string) int { return number })
		problems = append(problems, wrong...)
		if len(wrong) > 0 {
			continue
		}
		switch {
		case p.APIVersion != version || p.Kind != "Policy":
			problems = append(problems, wrongKind(number, p.APIVersion, p.Kind, version, "Policy"))
		case p.Spec.User == "" && p.Spec.Group == "":
			problems = append(problems, FileProblem{number, "it names neither user nor group, so it applies to nobody"})
		case p.Spec.Resource == "" && p.Spec.NonResourcePath == "":
			problems = append(problems, FileProblem{number, "it names neither resource nor nonResourcePath, and so allows nothing"})
		}
	}
	if policies == 0 {
		return []FileProblem{{Text: "it has no policies"}}
	}
	return problems
}
