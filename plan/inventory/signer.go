package inventory

import (
	"slices"
	"strings"
	"time"

	"github.com/zclconf/go-cty/cty"
)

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

func signerBlock() *block {
	cfssl, command := []string{SignerCFSSL}, []string{SignerCommand}
	return &block{
		name: "signer",
		doc:  "An external signer for CAs whose private keys are not on your workstation. pki.dir then holds only the CA certificates. kinstall requests each certificate when it is due, and verifies that it matches the request.",
		many: true,
		label: &label{name: "KIND", doc: "`cfssl`: a cfssl server, through its authenticated API. `command`: a local program.",
			kind: choice(SignerCFSSL, SignerCommand)},
		field: "Signers",
		example: `signer "cfssl" {
  url           = "https://ca.example.com:8888"
  profile       = "kubernetes"
  auth_key_file = "secrets/cfssl.key"
}`,
		attrs: []attr{
			{name: "authorities", kind: list("CAs", oneOf(signedAuthorities()...), false), fallback: `["kubernetes", "etcd", "front-proxy"]`,
				doc:     "The CAs that this signer signs for. The service account signing key is not a CA, so it always stays in pki.dir.",
				example: `["kubernetes"]`},
			{name: "url", kind: text("URL", plainURL("https", "http")), labels: cfssl,
				doc:     "The server's URL, without /api.",
				example: `"https://ca.example.com:8888"`},
			{name: "profile", kind: text("name", profileName), labels: cfssl, computed: "the server's default",
				doc:     "The server's signing profile, which sets key usages and lifetime. It must allow \"server auth\" and \"client auth\", and its lifetime must exceed cert_renew_before.",
				example: `"kubernetes"`},
			{name: "auth_key_file", kind: filePath(), labels: cfssl,
				doc:     "Local file with the hexadecimal key from the server's auth_keys. The file must not be readable by other users.",
				example: `"secrets/cfssl.key"`},
			{name: "ca_file", kind: filePath(), labels: cfssl, computed: "the system's CAs",
				doc:     "Local file with the CA certificates (PEM) that verify an https url.",
				example: `"cfssl-ca.pem"`},
			{name: "command", kind: arguments(), labels: command,
				doc:     "The program and its arguments. kinstall runs it for each certificate, in the inventory's directory and without a shell. The program reads the CSR (PEM) from standard input and writes the certificate (PEM) to standard output. Its environment contains KINSTALL_AUTHORITY and KINSTALL_NOT_AFTER.",
				example: `["./sign.sh", "--profile", "node"]`},
			{name: "timeout", kind: duration(time.Second), fallback: `"30s"`,
				doc:     "Timeout for signing one certificate.",
				example: `"1m"`},
		},
	}
}

// The method signers checks that each signer is complete, and that each CA has at most one signer.
func (r *rules) signers() {
	taken := map[string]*Signer{}
	for _, s := range r.inv.PKI.Signers {
		r.signer(s)
		if !r.good(&s.Kind, &s.Authorities) {
			continue
		}
		if len(s.Authorities) == 0 {
			r.report(invalidSigner.at(r.subject(&s.Authorities, s), "authorities is empty, so the signer signs for no CA."))
		}
		for i, name := range s.Authorities {
			if other := taken[name]; other != nil {
				r.report(invalidSigner.at(r.subject(&s.Authorities, s, i), "The signer at %s already signs for the CA %q.", other.Place, name).
					advise("Set authorities in each signer block, so that each CA has one signer."))
				continue
			}
			taken[name] = s
		}
	}
	r.signsInCluster(taken["kubernetes"])
}

func (r *rules) signer(s *Signer) {
	if !r.good(&s.Kind, &s.URL, &s.AuthKeyFile, &s.CAFile, &s.Command) {
		return
	}
	switch {
	case s.Kind == SignerCFSSL && s.URL == "":
		r.report(invalidSigner.at(r.subject(nil, s), "The cfssl signer has no url.").advise("Add it, like: url = \"https://ca.example.com:8888\""))
	case s.Kind == SignerCFSSL && s.AuthKeyFile == "":
		r.report(invalidSigner.at(r.subject(nil, s), "The cfssl signer has no key to authenticate its requests.").
			advise("Add auth_key_file, with the key from the server's auth_keys."))
	case s.Kind == SignerCFSSL && s.CAFile != "" && !strings.HasPrefix(s.URL, "https:"):
		r.report(invalidSigner.at(r.subject(&s.CAFile, s), "ca_file applies only to https, but the url is %s.", quote(s.URL)).advise("Use https, or remove ca_file."))
	case s.Kind == SignerCommand && len(s.Command) == 0:
		r.report(invalidSigner.at(r.subject(&s.Command, s), "The signer has no command.").advise("Add it, like: command = [\"./sign.sh\"]"))
	}
}

// signsInCluster rejects settings that make kubelets request their certificates from the cluster,
// if the CA "kubernetes" has an external signer s. The cluster does not have the CA's key in that
// case, so it can't sign the requests.
func (r *rules) signsInCluster(s *Signer) {
	k := &r.inv.Kubelet
	for field, asks := range map[*string]bool{&k.Certificates: k.Certificates == CertificatesRotated, &k.ServingCertificates: k.ServingCertificates == CertificatesRequested} {
		if s != nil && asks && r.good(field) {
			r.report(invalidSigner.at(r.subject(field, k), "Kubelets would request certificates from the cluster, but the cluster can't sign them. The signer at %s holds the key of the CA \"kubernetes\".", s.Place).
				advise("Remove this attribute, so that apply requests the kubelets' certificates from the signer. Or keep the CA's key in pki.dir."))
		}
	}
}

var profileName = matching(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`, invalidText, "is not the name of a profile: letters, digits, '-', '_' and '.'.", "")

// arguments returns the attribute type for a command line, given as a list. Unlike other lists, it
// may contain duplicates. Every element except the program name may be empty.
func arguments() kind {
	return kind{
		name: "list of arguments",
		want: cty.List(cty.String),
		set: func(_ env, v cty.Value, dst any) []*problem {
			return setList(v, dst, true, func(i int, s string) (string, *problem) {
				if i == 0 && s == "" {
					return s, problemf(invalidText, "The program name is empty.")
				}
				return s, anyText(s)
			})
		},
	}
}
