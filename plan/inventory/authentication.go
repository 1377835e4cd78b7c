package inventory

import (
	"maps"
	"slices"
	"strings"
)

// Authentication is the `authentication` block. It adds authenticators besides client certificates
// and service accounts.
type Authentication struct {
	// ConfigFile is the local path of an AuthenticationConfiguration. If it is "", the
	// configuration is generated from the oidc blocks.
	ConfigFile string
	OIDC       []*OIDC // in file order; empty if ConfigFile is set
	// TokenFile is a secret local file with static tokens, or "". It requires AllowStaticTokens.
	TokenFile         string
	AllowStaticTokens bool
}

// OIDC is an `oidc "NAME"` block: an identity provider whose ID tokens authenticate users.
type OIDC struct {
	Name                    string
	IssuerURL, DiscoveryURL string // both are https URLs; DiscoveryURL may be ""
	Audiences               []string
	CAFile                  string // absolute local path; if "", the system's CAs are used
	UsernameClaim           string // default: sub
	UsernamePrefix          *string
	GroupsClaim             string  // "" means that groups are not read from tokens
	GroupsPrefix            *string // nil if GroupsClaim is ""
	RequiredClaims          map[string]string
}

func authenticationBlock() *block {
	return &block{
		name: "authentication",
		doc:  "Authentication methods in addition to client certificates and service accounts. See [Authentication and authorization](../guides/authentication.md) for examples.",
		example: `authentication {
  oidc "corp" {
    issuer_url     = "https://id.example.com"
    client_id      = "kubernetes"
    username_claim = "email"
    groups_claim   = "groups"
  }
}`,
		attrs: []attr{
			{name: "config_file", kind: filePath(),
				doc:     "Local file with an AuthenticationConfiguration (apiserver.config.k8s.io/v1). Use it instead of oidc blocks if you need expressions or custom claim mappings. If the file has no `anonymous` field, kinstall adds its own restrictions for anonymous requests.",
				example: `"authentication.yaml"`},
			{name: "token_file", kind: filePath(),
				doc:     "Local file with static tokens, which never expire. Each line is TOKEN,USER,UID, optionally followed by groups (`\"one,two\"`). On control-plane nodes only root can read the file, and kinstall never shows it. Requires allow_static_tokens.",
				example: `"secrets/tokens.csv"`},
			{name: "allow_static_tokens", kind: boolean(), fallback: `false`,
				doc:     "Set to `true` to accept the risks of token_file: revoking a token requires a restart of all API servers, and CIS Benchmark check 1.2.2 fails.",
				example: `true`},
		},
		blocks: []*block{oidcBlock()},
	}
}

func oidcBlock() *block {
	return &block{
		name:   "oidc",
		doc:    "An OpenID Connect (OIDC) provider whose ID tokens authenticate users. Each provider must have a different issuer.",
		many:   true,
		unique: true,
		label: &label{name: "NAME", doc: "A name that you choose. By default, the provider's users and groups are named NAME:user and NAME:group.",
			kind: text("name", dnsLabel)},
		field: "OIDC",
		example: `oidc "corp" {
  issuer_url      = "https://id.example.com/realms/corp"
  client_id       = "kubernetes"
  username_claim  = "email"
  username_prefix = ""
  groups_claim    = "groups"
  required_claims = { hd = "example.com" }
  ca_file         = "id-ca.pem"
}`,
		attrs: []attr{
			{name: "issuer_url", kind: text("https URL", issuerURL), required: true,
				doc:     "The issuer, as in the `iss` claim of its tokens. API servers discover its keys through /.well-known/openid-configuration under this URL.",
				example: `"https://id.example.com/realms/corp"`},
			{name: "discovery_url", kind: text("https URL", issuerURL), computed: "issuer_url with /.well-known/openid-configuration",
				doc:     "Full URL of the issuer's discovery document, if it is not at the default location.",
				example: `"https://oidc.internal.example.com/.well-known/openid-configuration"`},
			{name: "client_id", kind: single("text", func(_ env, s string) (string, *problem) { return s, claimText(s) }), alias: true,
				field:   "Audiences",
				doc:     "The client that tokens are issued for. Shorthand for audiences with one element.",
				example: `"kubernetes"`},
			{name: "audiences", kind: list("audiences", claimText, false), required: true,
				doc:     "Accepted audiences. A token's `aud` claim must match one of them.",
				example: `["kubernetes", "kubectl"]`},
			{name: "ca_file", kind: filePath(), computed: "the CAs of the control-plane nodes",
				doc:     "Local file with the CA certificates (PEM) that verify the provider.",
				example: `"id-ca.pem"`},
			{name: "username_claim", kind: text("claim", claimText), fallback: `"sub"`,
				doc:     "The claim that holds the user name. With `email`, tokens with `email_verified: false` are rejected.",
				example: `"email"`},
			{name: "username_prefix", kind: optionalText(namePrefix), computed: "the block's name and a colon",
				doc:     "Prefix for user names. With `\"\"`, the provider controls the whole name, but names that begin with `system:` are rejected.",
				example: `"corp:"`},
			{name: "groups_claim", kind: text("claim", claimText),
				doc:     "The claim that holds the user's groups, as a string or a list of strings.",
				example: `"groups"`},
			{name: "groups_prefix", kind: optionalText(namePrefix), computed: "with groups_claim, the block's name and a colon",
				doc:     "Prefix for group names. It works like username_prefix.",
				example: `"corp:"`},
			{name: "required_claims", kind: textMap("map of claims", claimText, claimText),
				doc:     "Claims that tokens must have, with their values.",
				example: `{ hd = "example.com" }`},
		},
	}
}

func (d *decoder) completeAuthentication(a *Authentication) {
	if a == nil {
		return
	}
	for _, o := range a.OIDC {
		prefix := o.Name + ":"
		if !d.isSet(&o.UsernamePrefix) {
			o.UsernamePrefix = &prefix
		}
		if o.GroupsClaim != "" && !d.isSet(&o.GroupsPrefix) {
			o.GroupsPrefix = &prefix
		}
	}
}

// The method authentication checks that API servers would accept the block, and that static tokens
// are explicitly allowed.
func (r *rules) authentication() {
	a := r.inv.Authentication
	if a == nil {
		return
	}
	if len(a.OIDC) > 0 && a.ConfigFile != "" && r.good(&a.ConfigFile) {
		r.report(conflictingAttributes.at(r.subject(&a.ConfigFile, a), "config_file and oidc blocks can't be combined, because API servers read only one AuthenticationConfiguration.").
			advise("Move the provider into the file, or remove config_file."))
	}
	if len(a.OIDC) > maxProviders {
		r.report(invalidAccess.at(r.subject(nil, a.OIDC[maxProviders]), "This is provider number %d. API servers accept at most %d.", maxProviders+1, maxProviders))
	}
	r.providers(a.OIDC)
	if len(a.OIDC) > 0 || a.ConfigFile != "" {
		r.excludedArgs("the authentication block generates a configuration file, and API servers reject this flag together with that file", func(flag string) bool {
			return strings.HasPrefix(flag, "oidc-") || flag == "authentication-config"
		})
	}
	if !r.good(&a.TokenFile, &a.AllowStaticTokens) || a.TokenFile == "" {
		return
	}
	if a.AllowStaticTokens {
		r.report(insecureAccess.at(r.subject(&a.TokenFile, a), "Static tokens never expire, and revoking one requires a restart of all API servers. CIS Benchmark check 1.2.2 fails."))
	} else {
		r.report(unallowedAccess.at(r.subject(&a.TokenFile, a), "Static tokens never expire, and revoking one requires a restart of all API servers.").
			advise("Use certificates, service accounts or an identity provider (oidc). To accept the risk, set allow_static_tokens = true."))
	}
}

// maxProviders is how many JWT authenticators API servers allow.
const maxProviders = 64

// The method providers checks the oidc blocks. No two providers may share a URL.
func (r *rules) providers(all []*OIDC) {
	urls := map[string]*OIDC{}
	for _, o := range all {
		for _, url := range []*string{&o.IssuerURL, &o.DiscoveryURL} {
			if *url == "" || !r.good(url) {
				continue
			}
			same := strings.TrimRight(*url, "/")
			if other := urls[same]; other != nil {
				r.report(invalidAccess.at(r.subject(url, o), "%s is already the URL of the provider %q.", quote(*url), other.Name).advise("Each provider needs a different issuer. To accept several clients of one issuer, list them in audiences."))
			}
			urls[same] = o
		}
		if p := o.UsernamePrefix; p != nil && *p == "-" {
			r.report(literalPrefix.at(r.subject(&o.UsernamePrefix, o), "Users will have names like \"-alice\", so role bindings for \"alice\" won't apply."))
		}
		if p := o.GroupsPrefix; p != nil && *p == "-" {
			r.report(literalPrefix.at(r.subject(&o.GroupsPrefix, o), "Groups will have names like \"-admins\", so role bindings for \"admins\" won't apply."))
		}
		if len(o.Audiences) == 0 && r.good(&o.Audiences) {
			r.report(invalidAccess.at(r.subject(&o.Audiences, o), "audiences is empty, so tokens would not be restricted to a client.").advise("Set the client that tokens are issued for, like: client_id = \"kubernetes\""))
		}
		if o.GroupsClaim == "" && o.GroupsPrefix != nil && r.good(&o.GroupsClaim, &o.GroupsPrefix) {
			r.report(invalidAccess.at(r.subject(&o.GroupsPrefix, o), "groups_prefix is set, but groups_claim is not.").advise("Add it, like: groups_claim = \"groups\""))
		}
	}
}

// excludedArgs reports an error for each flag in api_server.args for which the given function
// returns true. The first argument explains why such flags conflict with an inventory block.
func (r *rules) excludedArgs(why string, excluded func(flag string) bool) {
	component := &r.inv.APIServer
	for _, flag := range slices.Sorted(maps.Keys(component.Args)) {
		if excluded(flag) {
			r.report(ownedArgument.at(r.subject(&component.Args, component, flag), "%q can't be set here: %s.", flag, why).advise("Remove the flag, or the block."))
		}
	}
}

// issuerURL requires https, because API servers trust the keys that they fetch from this URL.
func issuerURL(s string) *problem {
	if f := plainURL("https", "http")(s); f != nil || strings.HasPrefix(s, "https:") {
		return f
	}
	return problemf(invalidText, "The issuer's URL does not use https. An attacker on the network could impersonate any user, so API servers reject it.").
		advise("Write it like \"https://id.example.com\".")
}

// claimText accepts a claim's name, a claim's value, or an audience.
func claimText(s string) *problem {
	if s == "" {
		return problemf(invalidText, "The text is empty.")
	}
	return anyText(s)
}

// reservedName is the prefix of Kubernetes' built-in users and groups.
const reservedName = "system:"

// namePrefix accepts a prefix for user and group names from an identity provider.
func namePrefix(s string) *problem {
	if strings.HasPrefix(s, reservedName) {
		return problemf(invalidText, "%s begins with \"system:\", which Kubernetes reserves for its own users and groups.", quote(s)).
			advise("Choose another one, like \"corp:\".")
	}
	return anyText(s)
}

// optionalText returns the attribute type for a string that may be empty. The value is stored as a
// pointer, so that "" differs from an unset attribute.
func optionalText(g grammar) kind {
	return written("text", func(_ env, s string) (*string, *problem) { return &s, g(s) })
}
