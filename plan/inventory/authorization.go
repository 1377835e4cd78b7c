package inventory

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/apiserver/pkg/apis/apiserver"
	apiservervalidation "k8s.io/apiserver/pkg/apis/apiserver/validation"
	authorizationcel "k8s.io/apiserver/pkg/authorization/cel"
	"k8s.io/apiserver/pkg/cel/environment"
)

// Authorization is the `authorization` block. It adds authorizers besides Node and RBAC.
type Authorization struct {
	Webhooks []*AuthorizationWebhook // in the order of the file
	// ABACPolicyFile is a local path, or "". It requires AllowABAC.
	ABACPolicyFile string
	AllowABAC      bool
}

// AuthorizationWebhook is a `webhook "NAME"` block inside the `authorization` block.
type AuthorizationWebhook struct {
	Name           string
	KubeconfigFile string // absolute local path; the file is secret
	// BeforeRBAC lets the webhook deny requests that RBAC would allow. Otherwise it can only allow
	// additional requests.
	BeforeRBAC bool
	// FailurePolicy is FailureNoOpinion or FailureDeny. It applies if the webhook does not respond.
	FailurePolicy                           string
	MatchConditions                         []string // CEL expressions; the webhook is called only if all are true
	Timeout, AuthorizedTTL, UnauthorizedTTL time.Duration
}

// Failure policies, which apply when an authorization webhook is unreachable.
const (
	FailureNoOpinion = "NoOpinion" // the next authorizer decides
	FailureDeny      = "Deny"
)

func authorizationBlock() *block {
	return &block{
		name: "authorization",
		doc:  "Authorizers in addition to Node (for kubelets) and RBAC, which are always enabled.",
		example: `authorization {
  webhook "policy" {
    kubeconfig_file  = "secrets/policy.kubeconfig"
    before_rbac      = true
    match_conditions = ["has(request.resourceAttributes) && request.resourceAttributes.namespace == 'payments'"]
  }
}`,
		attrs: []attr{
			{name: "abac_policy_file", kind: filePath(),
				doc:     "Local file with ABAC policies, one per line (abac.authorization.kubernetes.io/v1beta1). ABAC is evaluated last and can allow requests that RBAC does not allow. Requires allow_abac.",
				example: `"abac.jsonl"`},
			{name: "allow_abac", kind: boolean(), fallback: `false`,
				doc:     "Set to `true` to accept the risks of ABAC: it bypasses RBAC, its policies are not visible in the API, and each change restarts all API servers.",
				example: `true`},
		},
		blocks: []*block{authorizationWebhookBlock()},
	}
}

func authorizationWebhookBlock() *block {
	return &block{
		name:   "webhook",
		doc:    "An authorization webhook (SubjectAccessReview v1). API servers call webhooks in the order of their blocks.",
		many:   true,
		unique: true,
		label: &label{name: "NAME", doc: "The webhook's name in metrics and logs, at most 32 characters.",
			kind: text("name", webhookName)},
		field: "Webhooks",
		example: `webhook "policy" {
  kubeconfig_file = "secrets/policy.kubeconfig"
}`,
		attrs: []attr{
			{name: "kubeconfig_file", kind: filePath(), required: true,
				doc:     "Local kubeconfig with the webhook's address and credentials. On control-plane nodes only root can read the file, and kinstall never shows it. Embed certificates and keys; references by path don't work.",
				example: `"secrets/policy.kubeconfig"`},
			{name: "before_rbac", kind: boolean(), fallback: `false`,
				doc:     "With `false`, the webhook is called for requests that RBAC does not allow, and can allow them. With `true`, it is called first and can deny requests that RBAC allows. In that mode, API servers skip the webhook for health endpoints, nodes, system:masters, control-plane components and service accounts in kube-system, so that a webhook failure can't stop the cluster.",
				example: `true`},
			{name: "failure_policy", kind: choice(FailureNoOpinion, FailureDeny), computed: "`\"Deny\"` with before_rbac, otherwise `\"NoOpinion\"`",
				doc:     "The result if the webhook does not respond. `Deny` rejects the request. `NoOpinion` passes it to the next authorizer.",
				example: quoted(FailureDeny)},
			{name: "match_conditions", kind: list("CEL expressions", celText, false),
				doc:     "The webhook is called only if all of these expressions are true. `request` is the spec of the SubjectAccessReview. kinstall compiles the expressions when it reads the inventory.",
				example: `["'system:masters' in request.groups == false"]`},
			{name: "timeout", kind: durationWithin(100*time.Millisecond, 30*time.Second), fallback: `"3s"`,
				doc: "Timeout of one call, at most 30 s. The API request waits for the call."},
			{name: "authorized_ttl", kind: duration(time.Second), fallback: `"5m"`,
				doc:     "How long to cache a response that allows a request.",
				example: `"1m"`},
			{name: "unauthorized_ttl", kind: duration(time.Second), fallback: `"30s"`,
				doc:     "How long to cache a response that does not allow a request.",
				example: `"10s"`},
		},
	}
}

func (d *decoder) completeAuthorization(a *Authorization) {
	if a == nil {
		return
	}
	for _, w := range a.Webhooks {
		if d.isSet(&w.FailurePolicy) {
			continue
		}
		w.FailurePolicy = FailureNoOpinion
		if w.BeforeRBAC {
			w.FailurePolicy = FailureDeny
		}
	}
}

func (r *rules) authorization() {
	a := r.inv.Authorization
	if a == nil {
		return
	}
	for _, w := range a.Webhooks {
		r.matchConditions(w)
	}
	if len(a.Webhooks) > 0 {
		r.excludedArgs("the authorization block generates a configuration file, and API servers reject this flag together with that file", func(flag string) bool {
			return strings.HasPrefix(flag, "authorization-webhook-")
		})
	}
	if !r.good(&a.ABACPolicyFile, &a.AllowABAC) || a.ABACPolicyFile == "" {
		return
	}
	if a.AllowABAC {
		r.report(insecureAccess.at(r.subject(&a.ABACPolicyFile, a), "ABAC policies bypass RBAC, and they are not visible in the API."))
	} else {
		r.report(unallowedAccess.at(r.subject(&a.ABACPolicyFile, a), "ABAC policies bypass RBAC, and they are not visible in the API.").
			advise("Use RBAC roles and bindings. To accept the risk, set allow_abac = true."))
	}
}

// maxConditions is the API server's limit on match conditions, minus the conditions that kinstall
// adds.
const maxConditions = 60

// matchConditions validates a webhook's CEL expressions. It compiles them in the same way as an API
// server of the cluster's Kubernetes version.
func (r *rules) matchConditions(w *AuthorizationWebhook) {
	version := &r.inv.Cluster.Version
	if len(w.MatchConditions) == 0 || !r.good(&w.MatchConditions, version) || *version == "" {
		return // an empty version means that there is no Kubernetes cluster to call the webhook
	}
	if len(w.MatchConditions) > maxConditions {
		r.report(invalidAccess.at(r.subject(&w.MatchConditions, w, maxConditions), "There are %d conditions; at most %d are allowed.", len(w.MatchConditions), maxConditions))
		return
	}
	compiler := authorizationcel.NewCompiler(ExpressionEnvironment(*version))
	for i, expression := range w.MatchConditions {
		_, errs := apiservervalidation.ValidateAndCompileMatchConditions(compiler, []apiserver.WebhookMatchCondition{{Expression: expression}})
		for _, err := range errs {
			detail := err.Error()
			var invalid *field.Error
			if errors.As(err, &invalid) { // omit the error's field path, because the diagnostic already points to the source line
				detail = strings.TrimPrefix(invalid.Detail, "compilation failed: ERROR: <input>:")
			}
			r.report(invalidAccess.at(r.subject(&w.MatchConditions, w, i), "The API server would reject the expression: %s", detail).
				advise("Write a CEL expression that returns true or false. `request` is the spec of a SubjectAccessReview."))
		}
	}
}

// ExpressionEnvironment returns the CEL environment in which API servers of the given Kubernetes
// version compile expressions. That is the environment of the previous minor version, so that old
// and new API servers accept the same expressions during an upgrade.
func ExpressionEnvironment(kubernetes string) *environment.EnvSet {
	v, err := version.ParseGeneric(kubernetes)
	if err != nil {
		panic(fmt.Sprintf("inventory: version %q was accepted: %v", kubernetes, err))
	}
	return environment.MustBaseEnvSet(version.MajorMinor(v.Major(), v.Minor()-1))
}

// maxWebhookName limits the length of a webhook's name. The name becomes part of a volume name,
// whose length Kubernetes limits.
const maxWebhookName = 32

// webhookName accepts an authorizer name other than the built-in ones.
func webhookName(s string) *problem {
	switch {
	case len(s) > maxWebhookName:
		return problemf(invalidName, "%s has more than %d characters.", quote(s), maxWebhookName)
	case slices.Contains([]string{"node", "rbac", "abac"}, s):
		return problemf(invalidName, "%s is the name of a built-in authorizer.", quote(s)).advise("Choose another one.")
	}
	return dnsLabel(s)
}

// maxExpression bounds a CEL expression, in bytes.
const maxExpression = 8 << 10

// celText checks the length and the characters of a CEL expression. matchConditions compiles the
// expression later.
func celText(s string) *problem {
	switch {
	case strings.TrimSpace(s) == "":
		return problemf(invalidText, "The expression is empty.")
	case len(s) > maxExpression:
		return problemf(invalidText, "%s has more than %d bytes.", quote(s), maxExpression)
	}
	return settingText(s)
}
