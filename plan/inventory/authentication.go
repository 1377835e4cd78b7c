package inventory

import (
	"maps"
	"slices"
	"strings"
)

// Authentication is the `authentication` block: whom API servers let in, beside
// clients with certificates and service accounts.
type Authentication struct {
	// ConfigFile is an AuthenticationConfiguration on the operator's machine; "": what
	// follows from OIDC.
	ConfigFile string
	OIDC       []*OIDC // in the order of the file; none with ConfigFile
	// TokenFile on the operator's machine has static tokens, a secret; "": none. With
	// it, AllowStaticTokens is set.
	TokenFile         string
	AllowStaticTokens bool
}

// OIDC is an `oidc "NAME"` block: a provider whose ID tokens log people in.
type OIDC struct {
	Name                    string
	IssuerURL, DiscoveryURL string // https; DiscoveryURL may be ""
	Audiences               []string
	CAFile                  string // absolute path on this machine; "": the system's authorities
	UsernameClaim           string // default: sub
	UsernamePrefix          *string
	GroupsClaim             string  // "": tokens name no groups
	GroupsPrefix            *string // nil without GroupsClaim
	RequiredClaims          map[string]string
}

func authenticationBlock() *block {
	return &block{
		name: "authentication",
		doc:  "Whom the API servers let in, beside clients with certificates and service accounts. docs/concepts/security.md has examples.",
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
				doc:     "File of this machine with an AuthenticationConfiguration (apiserver.config.k8s.io/v1), for what the block oidc has no words for: expressions, mappings of your own. Instead of oidc blocks. Without `anonymous` in it, kinstall adds its own limits of requests without credentials.",
				example: `"authentication.yaml"`},
			{name: "token_file", kind: filePath(),
				doc:     "File of this machine with tokens that never expire: lines of TOKEN,USER,UID and perhaps groups (`\"one,two\"`). It is readable by root alone on masters, and never shown. Needs allow_static_tokens.",
				example: `"secrets/tokens.csv"`},
			{name: "allow_static_tokens", kind: boolean(), fallback: `false`,
				doc:     "`true`: you know that tokens in a file can't be revoked without a restart of all API servers, and that the CIS Benchmark (1.2.2) fails.",
				example: `true`},
		},
		blocks: []*block{oidcBlock()},
	}
}

func oidcBlock() *block {
	return &block{
		name:   "oidc",
		doc:    "An OpenID Connect provider whose ID tokens log people in. There may be several, each with an issuer of its own.",
		many:   true,
		unique: true,
		label: &label{name: "NAME", doc: "What you call it. Users and groups of it are known as NAME:user and NAME:group unless the prefixes say otherwise.",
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
				doc:     "The issuer as its tokens name it (`iss`). API servers fetch its keys by what stands below it at /.well-known/openid-configuration.",
				example: `"https://id.example.com/realms/corp"`},
			{name: "discovery_url", kind: text("https URL", issuerURL), computed: "issuer_url with /.well-known/openid-configuration",
				doc:     "Where API servers fetch the issuer's configuration, in full, when it is somewhere else.",
				example: `"https://oidc.internal.example.com/.well-known/openid-configuration"`},
			{name: "client_id", kind: single("text", func(_ env, s string) (string, *problem) { return s, claimText(s) }), alias: true,
				field:   "Audiences",
				doc:     "The client that tokens are issued for; short for audiences with one element.",
				example: `"kubernetes"`},
			{name: "audiences", kind: list("audiences", claimText, false), required: true,
				doc:     "Whom tokens must be issued for (`aud`): one of these.",
				example: `["kubernetes", "kubectl"]`},
			{name: "ca_file", kind: filePath(), computed: "the authorities of the API servers' hosts",
				doc:     "File of this machine with the authorities (PEM) that vouch for the provider's certificate.",
				example: `"id-ca.pem"`},
			{name: "username_claim", kind: text("claim", claimText), fallback: `"sub"`,
				doc:     "The claim that is the user's name. With `email`, tokens that say `email_verified: false` are refused.",
				example: `"email"`},
			{name: "username_prefix", kind: optionalText(namePrefix), computed: "the block's name and a colon",
				doc:     "What the user's name gets in front. `\"\"` for nothing: the provider then decides on whole names, but for those that begin with `system:`.",
				example: `"corp:"`},
			{name: "groups_claim", kind: text("claim", claimText),
				doc:     "The claim with the user's groups: a text, or a list of them.",
				example: `"groups"`},
			{name: "groups_prefix", kind: optionalText(namePrefix), computed: "with groups_claim, the block's name and a colon",
				doc:     "What groups get in front; as username_prefix.",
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

// authentication checks that API servers would accept the block, and that static tokens are
// used on purpose.
func (r *rules) authentication() {
	a := r.inv.Authentication
	if a == nil {
		return
	}
	if len(a.OIDC) > 0 && a.ConfigFile != "" && r.good(&a.ConfigFile) {
		r.report(conflictingAttributes.at(r.subject(&a.ConfigFile, a), "API servers read one AuthenticationConfiguration, and both config_file and the block oidc say what is in it.").
			advise("Write the provider into the file, or leave config_file out."))
	}
	if len(a.OIDC) > maxProviders {
		r.report(invalidAccess.at(r.subject(nil, a.OIDC[maxProviders]), "This is the %dth provider; API servers take %d.", maxProviders+1, maxProviders))
	}
	r.providers(a.OIDC)
	if len(a.OIDC) > 0 || a.ConfigFile != "" {
		r.excludedArgs("the block authentication says it already, in a file beside which API servers refuse this flag", func(flag string) bool {
			return strings.HasPrefix(flag, "oidc-") || flag == "authentication-config"
		})
	}
	if !r.good(&a.TokenFile, &a.AllowStaticTokens) || a.TokenFile == "" {
		return
	}
	if a.AllowStaticTokens {
		r.report(insecureAccess.at(r.subject(&a.TokenFile, a), "Tokens in a file never expire, and can't be revoked without a restart of all API servers. The CIS Benchmark's check 1.2.2 fails."))
	} else {
		r.report(unallowedAccess.at(r.subject(&a.TokenFile, a), "Tokens in a file never expire, and can't be revoked without a restart of all API servers.").
			advise("Use certificates, service accounts or an identity provider (oidc); or say that you know: allow_static_tokens = true"))
	}
}

// maxProviders is how many JWT authenticators API servers allow.
const maxProviders = 64

// providers have issuers of their own.
func (r *rules) providers(all []*OIDC) {
	urls := map[string]*OIDC{}
	for _, o := range all {
		for _, url := range []*string{&o.IssuerURL, &o.DiscoveryURL} {
			if *url == "" || !r.good(url) {
				continue
			}
			same := strings.TrimRight(*url, "/")
			if other := urls[same]; other != nil {
				r.report(invalidAccess.at(r.subject(url, o), "%s is the URL of the provider %q already.", quote(*url), other.Name).advise("Each provider has an issuer of its own; for several clients of one, name them in audiences."))
			}
			urls[same] = o
		}
		if p := o.UsernamePrefix; p != nil && *p == "-" {
			r.report(literalPrefix.at(r.subject(&o.UsernamePrefix, o), "Users will be called \"-alice\": role bindings for \"alice\" won't hold for them."))
		}
		if p := o.GroupsPrefix; p != nil && *p == "-" {
			r.report(literalPrefix.at(r.subject(&o.GroupsPrefix, o), "Groups will be called \"-admins\": role bindings for \"admins\" won't hold for them."))
		}
		if len(o.Audiences) == 0 && r.good(&o.Audiences) {
			r.report(invalidAccess.at(r.subject(&o.Audiences, o), "Tokens would be taken that are issued for nobody in particular.").advise("Name the client that they are for, like: client_id = \"kubernetes\""))
		}
		if o.GroupsClaim == "" && o.GroupsPrefix != nil && r.good(&o.GroupsClaim, &o.GroupsPrefix) {
			r.report(invalidAccess.at(r.subject(&o.GroupsPrefix, o), "It is not said which claim has the groups that get this prefix.").advise("Add it, like: groups_claim = \"groups\""))
		}
	}
}

// excludedArgs refuses flags of API servers that a block takes the place of.
func (r *rules) excludedArgs(why string, excluded func(flag string) bool) {
	component := &r.inv.APIServer
	for _, flag := range slices.Sorted(maps.Keys(component.Args)) {
		if excluded(flag) {
			r.report(ownedArgument.at(r.subject(&component.Args, component, flag), "%q can't be set here: %s.", flag, why).advise("Remove the flag, or the block."))
		}
	}
}

// issuerURL is an https URL: API servers fetch from it the keys that they trust.
func issuerURL(s string) *problem {
	if f := plainURL("https", "http")(s); f != nil || strings.HasPrefix(s, "https:") {
		return f
	}
	return problemf(invalidText, "The issuer is not asked over https: whoever is on the way could log in as anybody, and API servers refuse it.").
		advise("Write it like \"https://id.example.com\".")
}

// claimText is the name of a claim, its value, or an audience.
func claimText(s string) *problem {
	if s == "" {
		return problemf(invalidText, "The text is empty.")
	}
	return anyText(s)
}

// reservedName begins the names of users and groups that are Kubernetes' own.
const reservedName = "system:"

// namePrefix is what names get in front that somebody else chose.
func namePrefix(s string) *problem {
	if strings.HasPrefix(s, reservedName) {
		return problemf(invalidText, "%s begins like the names of Kubernetes' own users and groups, which nobody from outside may have.", quote(s)).
			advise("Choose another one, like \"corp:\".")
	}
	return anyText(s)
}

// optionalText tells "" from what is not written.
func optionalText(g grammar) kind {
	return written("text", func(_ env, s string) (*string, *problem) { return &s, g(s) })
}
