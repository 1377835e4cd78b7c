package inventory

import (
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zclconf/go-cty/cty"

	"github.com/kinstall/kinstall/plan/inventory/internal/problem"
	"github.com/kinstall/kinstall/plan/inventory/internal/schema"
	"github.com/kinstall/kinstall/plan/resource"
)

// PKI is the `pki` block.
type PKI struct {
	Dir string // absolute; default "pki" beside the inventory
	// KeyAlgorithm applies to certificates and to new CAs: "ecdsa-p256" (default) | "ecdsa-p384" |
	// "rsa-2048" | "rsa-3072" | "rsa-4096".
	KeyAlgorithm string
	// The subject fields of new CAs; "" omits a field.
	Organization, OrganizationalUnit, Country, Province, Locality string
	Signers                                                       []*Signer   // in the order of the file
	Encryption                                                    *Encryption // nil: private keys are unencrypted
}

// Encryption is the `encryption` block inside the `pki` block. It encrypts the private keys in
// pki.dir with the tool age. Either Passphrase is true, or both Recipients and IdentityFile are
// set.
type Encryption struct {
	Recipients   []string // age's public keys: "age1…"
	IdentityFile string   // absolute path of the identity that decrypts the keys
	Passphrase   bool     // prompt for a passphrase
	Place        string   // position of the block in the inventory, as FILE:LINE
}

func pkiBlock() *schema.Block {
	subject := func(name, what, example string, g schema.Grammar) schema.Attr {
		return schema.Attr{Name: name, Kind: schema.Text("text", g),
			Doc:     what + " in the subject of new CAs. Existing CAs keep their subject.",
			Example: example}
	}
	return &schema.Block{
		Name: "pki",
		Doc:  "Certificate authorities (CAs) and keys on your workstation. To use your own CA, see [Custom CAs](../guides/custom-ca.md).",
		Example: `pki {
  dir           = "secrets/pki"
  key_algorithm = "rsa-4096"
  organization  = "Wuxia Ltd"
}`,
		Attrs: []schema.Attr{
			{Name: "dir", Kind: schema.FilePath(), Fallback: `"pki"`,
				Doc: "Directory of the CAs, relative to the inventory. Keep it private, and back it up."},
			{Name: "key_algorithm", Kind: schema.Choice(keyAlgorithms()...), Fallback: schema.Quoted(string(resource.KeyDefault)),
				Doc:     "Key algorithm for certificates and new CAs. If you change it, apply reissues the certificates in a rolling update. An existing CA keeps its key.",
				Example: `"rsa-4096"`},
			subject("organization", "Organization (O)", `"Wuxia Ltd"`, subjectText),
			subject("organizational_unit", "Organizational unit (OU)", `"Platform"`, subjectText),
			subject("country", "Country (C, two letters)", `"CN"`, country),
			subject("province", "State or province (ST)", `"Henan"`, subjectText),
			subject("locality", "Locality (L)", `"Dengfeng"`, subjectText),
		},
		Blocks: []*schema.Block{signerBlock(), encryptionBlock()},
	}
}

func encryptionBlock() *schema.Block {
	return &schema.Block{
		Name: "encryption",
		Doc:  "Encrypts the private keys in pki.dir with age, using a passphrase or recipients. The next apply encrypts existing plaintext keys, and the plan shows this.",
		Example: `encryption {
  recipients    = ["age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"]
  identity_file = "~/.config/age/keys.txt"
}`,
		Attrs: []schema.Attr{
			{Name: "passphrase", Kind: schema.Boolean(), Computed: "`true` without recipients",
				Doc:     "If `true`, kinstall reads a passphrase once per run: from the terminal, -passphrase-file or -passphrase-env.",
				Example: `true`},
			{Name: "recipients", Kind: schema.List("recipients", ageRecipient, false),
				Doc:     "The age public keys to encrypt for. Everyone who runs apply must be a recipient.",
				Example: `["age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"]`},
			{Name: "identity_file", Kind: schema.FilePath(),
				Doc:     "With recipients: local file with the age identity that decrypts the keys.",
				Example: `"~/.config/age/keys.txt"`},
		},
	}
}

func (d *decoder) completePKI(pki *PKI) {
	for _, s := range pki.Signers {
		s.Dir, s.Place = d.Env.Dir, schema.Place(d.Headers[s])
	}
	if e := pki.Encryption; e != nil {
		e.Place = schema.Place(d.Headers[e])
		if !d.IsSet(&e.Passphrase) {
			e.Passphrase = !d.IsSet(&e.Recipients)
		}
	}
}

// encryption checks that the block sets either a passphrase, or recipients and an
// identity.
func (r *rules) encryption() {
	e := r.inv.PKI.Encryption
	if e == nil || !r.Good(&e.Passphrase, &e.Recipients, &e.IdentityFile) {
		return
	}
	switch {
	case e.Passphrase && (len(e.Recipients) > 0 || e.IdentityFile != ""):
		r.Report(problem.ConflictingAttributes.At(r.Subject(&e.Passphrase, e), "Keys are encrypted with a passphrase or for recipients, not both.").
			Advise("Keep passphrase, or recipients and identity_file."))
	case !e.Passphrase && len(e.Recipients) == 0:
		r.Report(problem.MissingAttribute.At(r.Subject(&e.Recipients, e), "The block sets neither recipients nor a passphrase.").Advise("Add recipients, or set passphrase = true."))
	case !e.Passphrase && e.IdentityFile == "":
		r.Report(problem.MissingAttribute.At(r.Subject(nil, e), "recipients is set, but there is no identity_file to decrypt the keys with.").
			Advise("Add it, like: identity_file = \"~/.config/age/keys.txt\""))
	}
}

// keyAlgorithms returns resource.KeyAlgorithms as strings.
func keyAlgorithms() []string {
	var words []string
	for _, a := range resource.KeyAlgorithms() {
		words = append(words, string(a))
	}
	return words
}

// subjectText accepts a field of a certificate's subject. RFC 5280, appendix A.1, limits such
// fields to 64 characters.
func subjectText(s string) *problem.Problem {
	const limit = 64
	switch f := schema.AnyText(s); {
	case f != nil:
		return f
	case strings.TrimSpace(s) != s || s == "":
		return problem.InvalidText.New("%s is empty, or begins or ends with whitespace.", problem.Quote(s))
	case utf8.RuneCountInString(s) > limit:
		return problem.InvalidText.New("%s has more than %d characters, which is the limit in certificates.", problem.Quote(s), limit)
	case !utf8.ValidString(s):
		return problem.InvalidText.New("%s is not text in UTF-8.", problem.Quote(s))
	}
	return nil
}

var country = schema.Matching(`^[A-Z]{2}$`, problem.InvalidText, "is not a country: expected two capital letters (ISO 3166).", "Write it like \"CN\".")

// recipientForm matches an age public key: the prefix "age1" or "age1pq1", followed by Bech32
// characters (BIP 173). The key's checksum is verified later, when private keys are encrypted.
var recipientForm = regexp.MustCompile(`^age1(pq1)?[02-9ac-hj-np-z]{40,}$`)

// maxRecipient is the maximum length of an age public key, in bytes. A post-quantum key has about
// 2000 bytes.
const maxRecipient = 4000

func ageRecipient(s string) *problem.Problem {
	if len(s) <= maxRecipient && recipientForm.MatchString(s) {
		return nil
	}
	f := problem.InvalidText.New("%s is not an age recipient.", problem.Quote(s)).Advise("Write it like \"age1…\". `age-keygen -y FILE` prints the recipient of an identity.")
	if strings.HasPrefix(strings.ToUpper(s), "AGE-SECRET-KEY-") {
		f = problem.InvalidText.New("The value is an age secret key, not a recipient.").Advise("Keep secrets out of the inventory; `age-keygen -y FILE` prints the recipient.")
		f.Secret()
	}
	return f
}

// The kinds of signers.
const (
	SignerCFSSL   = "cfssl"   // a cfssl server
	SignerCommand = "command" // a program
)

// signedAuthorities returns the CAs that can have an external signer. The service account signing
// key is not a CA.
func signedAuthorities() []string { return []string{"kubernetes", "etcd", "front-proxy"} }

// Signer is a `signer "KIND"` block inside the `pki` block. It describes an external service or
// program that signs certificates.
type Signer struct {
	Kind        string        // SignerCFSSL | SignerCommand
	Authorities []string      // the CAs that it signs for; default: all
	Timeout     time.Duration // per certificate; default 30s

	// These fields configure SignerCFSSL. URL is the cfssl server, and Profile is its signing
	// profile ("" for the default). AuthKeyFile holds the key that authenticates requests. CAFile
	// holds the CAs that verify an https URL ("" for the system's CAs). Both files are local, and
	// an Inventory never holds their content.
	URL, Profile, AuthKeyFile, CAFile string
	Command                           []string // for SignerCommand: the program and its arguments

	Dir   string // the inventory's absolute directory, in which Command runs
	Place string // position of the block in the inventory, as FILE:LINE
}

// SignerOf returns the external signer of a CA, or nil if the CA's key is stored in pki.dir.
func (p PKI) SignerOf(ca string) *Signer {
	for _, s := range p.Signers {
		if slices.Contains(s.Authorities, ca) {
			return s
		}
	}
	return nil
}

func signerBlock() *schema.Block {
	cfssl, command := []string{SignerCFSSL}, []string{SignerCommand}
	return &schema.Block{
		Name: "signer",
		Doc:  "An external signer for CAs whose private keys are not on your workstation. pki.dir then holds only the CA certificates. kinstall requests each certificate when it is due, and verifies that it matches the request.",
		Many: true,
		Label: &schema.Label{Name: "KIND", Doc: "`cfssl`: a cfssl server, through its authenticated API. `command`: a local program.",
			Kind: schema.Choice(SignerCFSSL, SignerCommand)},
		Field: "Signers",
		Example: `signer "cfssl" {
  url           = "https://ca.example.com:8888"
  profile       = "kubernetes"
  auth_key_file = "secrets/cfssl.key"
}`,
		Attrs: []schema.Attr{
			{Name: "authorities", Kind: schema.List("CAs", schema.OneOf(signedAuthorities()...), false), Fallback: `["kubernetes", "etcd", "front-proxy"]`,
				Doc:     "The CAs that this signer signs for. The service account signing key is not a CA, so it always stays in pki.dir.",
				Example: `["kubernetes"]`},
			{Name: "url", Kind: schema.Text("URL", schema.PlainURL("https", "http")), Labels: cfssl,
				Doc:     "The server's URL, without /api.",
				Example: `"https://ca.example.com:8888"`},
			{Name: "profile", Kind: schema.Text("name", profileName), Labels: cfssl, Computed: "the server's default",
				Doc:     "The server's signing profile, which sets key usages and lifetime. It must allow \"server auth\" and \"client auth\", and its lifetime must exceed cert_renew_before.",
				Example: `"kubernetes"`},
			{Name: "auth_key_file", Kind: schema.FilePath(), Labels: cfssl,
				Doc:     "Local file with the hexadecimal key from the server's auth_keys. The file must not be readable by other users.",
				Example: `"secrets/cfssl.key"`},
			{Name: "ca_file", Kind: schema.FilePath(), Labels: cfssl, Computed: "the system's CAs",
				Doc:     "Local file with the CA certificates (PEM) that verify an https url.",
				Example: `"cfssl-ca.pem"`},
			{Name: "command", Kind: arguments(), Labels: command,
				Doc:     "The program and its arguments. kinstall runs it for each certificate, in the inventory's directory and without a shell. The program reads the CSR (PEM) from standard input and writes the certificate (PEM) to standard output. Its environment contains KINSTALL_AUTHORITY and KINSTALL_NOT_AFTER.",
				Example: `["./sign.sh", "--profile", "node"]`},
			{Name: "timeout", Kind: schema.Duration(time.Second), Fallback: `"30s"`,
				Doc:     "Timeout for signing one certificate.",
				Example: `"1m"`},
		},
	}
}

// signers checks that each signer is complete, and that each CA has at most one signer.
func (r *rules) signers() {
	taken := map[string]*Signer{}
	for _, s := range r.inv.PKI.Signers {
		r.signer(s)
		if !r.Good(&s.Kind, &s.Authorities) {
			continue
		}
		if len(s.Authorities) == 0 {
			r.Report(problem.InvalidSigner.At(r.Subject(&s.Authorities, s), "authorities is empty, so the signer signs for no CA."))
		}
		for i, name := range s.Authorities {
			if other := taken[name]; other != nil {
				r.Report(problem.InvalidSigner.At(r.Subject(&s.Authorities, s, i), "The signer at %s already signs for the CA %q.", other.Place, name).
					Advise("Set authorities in each signer block, so that each CA has one signer."))
				continue
			}
			taken[name] = s
		}
	}
	r.signsInCluster(taken["kubernetes"])
}

func (r *rules) signer(s *Signer) {
	if !r.Good(&s.Kind, &s.URL, &s.AuthKeyFile, &s.CAFile, &s.Command) {
		return
	}
	switch {
	case s.Kind == SignerCFSSL && s.URL == "":
		r.Report(problem.InvalidSigner.At(r.Subject(nil, s), "The cfssl signer has no url.").Advise("Add it, like: url = \"https://ca.example.com:8888\""))
	case s.Kind == SignerCFSSL && s.AuthKeyFile == "":
		r.Report(problem.InvalidSigner.At(r.Subject(nil, s), "The cfssl signer has no key to authenticate its requests.").
			Advise("Add auth_key_file, with the key from the server's auth_keys."))
	case s.Kind == SignerCFSSL && s.CAFile != "" && !strings.HasPrefix(s.URL, "https:"):
		r.Report(problem.InvalidSigner.At(r.Subject(&s.CAFile, s), "ca_file applies only to https, but the url is %s.", problem.Quote(s.URL)).Advise("Use https, or remove ca_file."))
	case s.Kind == SignerCommand && len(s.Command) == 0:
		r.Report(problem.InvalidSigner.At(r.Subject(&s.Command, s), "The signer has no command.").Advise("Add it, like: command = [\"./sign.sh\"]"))
	}
}

// signsInCluster rejects settings that make kubelets request their certificates from the cluster,
// if the CA "kubernetes" has an external signer s. The cluster does not have the CA's key in that
// case, so it can't sign the requests.
func (r *rules) signsInCluster(s *Signer) {
	k := &r.inv.Kubelet
	for field, asks := range map[*string]bool{&k.Certificates: k.Certificates == CertificatesRotated, &k.ServingCertificates: k.ServingCertificates == CertificatesRequested} {
		if s != nil && asks && r.Good(field) {
			r.Report(problem.InvalidSigner.At(r.Subject(field, k), "Kubelets would request certificates from the cluster, but the cluster can't sign them. The signer at %s holds the key of the CA \"kubernetes\".", s.Place).
				Advise("Remove this attribute, so that apply requests the kubelets' certificates from the signer. Or keep the CA's key in pki.dir."))
		}
	}
}

var profileName = schema.Matching(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`, problem.InvalidText, "is not the name of a profile: letters, digits, '-', '_' and '.'.", "")

// arguments returns the attribute type for a command line, given as a list. Unlike other lists, it
// may contain duplicates. Every element except the program name may be empty.
func arguments() schema.Kind {
	return schema.Kind{
		Name: "list of arguments",
		Want: cty.List(cty.String),
		Set: func(_ schema.Env, v cty.Value, dst any) []*problem.Problem {
			return schema.SetList(v, dst, true, func(i int, s string) (string, *problem.Problem) {
				if i == 0 && s == "" {
					return s, problem.InvalidText.New("The program name is empty.")
				}
				return s, schema.AnyText(s)
			})
		},
	}
}
