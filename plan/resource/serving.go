package resource

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/kinstall/kinstall/plan/fact"
)

// ServingCertificate waits until a kubelet has its serving certificate. It approves the kubelet's
// CSR if the CSR matches the specification.
type ServingCertificate struct {
	Certificate RotatedCertificate // the certificate to wait for; its field Requested is true
}

func (s ServingCertificate) ID() ID {
	return NewID(KindServingCertificate, s.Certificate.Wanted.Path)
}

func (s ServingCertificate) Queries() []fact.Query {
	return []fact.Query{{Kind: fact.KindCertificates, Name: s.Certificate.Wanted.Path}}
}

func (s ServingCertificate) Diff(facts fact.Set) (Change, error) {
	found, err := facts.Certificates(s.Certificate.Wanted.Path)
	if err != nil {
		return Change{}, err
	}
	change := Change{Action: NoOp}
	if _, wrong := s.Certificate.judge(facts, found); !found.Exists || len(wrong) > 0 {
		change.Action = Deferred
		change.because(Unknown, "the kubelet requests it after it starts; kinstall approves the CSR if it matches")
		change.Text = &Text{Name: "certificate", After: s.Certificate.Text()}
	}
	return change, nil
}

// ServingSigner is the signer name for kubelet serving certificates
// (https://kubernetes.io/docs/reference/access-authn-authz/certificate-signing-requests/#kubernetes-signers).
const ServingSigner = "kubernetes.io/kubelet-serving"

// CertificateRequest is a CertificateSigningRequest (CSR) from the API.
type CertificateRequest struct {
	Name string
	// UID distinguishes the CSR from a later one with the same name.
	UID string
	// Username and Groups identify the requester, as authenticated by the API server.
	Username string
	Groups   []string
	Signer   string
	Usages   []string
	PEM      []byte // PKCS #10
}

// Misfits lists the ways in which a CSR or its requester differs from the specification. The CSR
// may be approved only if the list is empty.
func (c Certificate) Misfits(r CertificateRequest) []string {
	var misfits []string
	not := func(format string, args ...any) { misfits = append(misfits, fmt.Sprintf(format, args...)) }
	if r.Signer != ServingSigner {
		not("it is for the signer %q", r.Signer)
	}
	if r.Username != c.CommonName {
		not("it was requested by %.100q", r.Username)
	}
	for _, group := range c.Organization {
		if !slices.Contains(r.Groups, group) {
			not("the requester is not in the group %s", group)
		}
	}
	// Ignore the usage "key encipherment", which a CSR for an RSA key requests in addition.
	usages := slices.DeleteFunc(sorted(r.Usages), func(u string) bool { return u == "key encipherment" })
	if want := []string{"digital signature", "server auth"}; !slices.Equal(usages, want) {
		not("it requests the usages %s", strings.Join(sorted(r.Usages), ", "))
	}
	block, rest := pem.Decode(r.PEM)
	if block == nil || len(bytes.TrimSpace(rest)) > 0 {
		return append(misfits, "it holds no PEM request, or more than one")
	}
	request, err := x509.ParseCertificateRequest(block.Bytes)
	if err == nil {
		err = request.CheckSignature()
	}
	if err != nil {
		return append(misfits, fmt.Sprintf("it can't be read: %v", err))
	}
	subject := request.Subject
	if subject.CommonName != c.CommonName {
		not("it is for the name %.100q", subject.CommonName)
	}
	if !slices.Equal(sorted(subject.Organization), sorted(c.Organization)) {
		not("it is for the organizations %.100q", strings.Join(sorted(subject.Organization), ", "))
	}
	if more := len(subject.Names) - len(subject.Organization) - 1; more > 0 {
		not("its subject contains more than a name and organizations: %.100q", subject.String())
	}
	if len(request.EmailAddresses) > 0 || len(request.URIs) > 0 {
		not("it is for e-mail addresses or URIs")
	}
	misfits = append(misfits, misfitNames("the name", request.DNSNames, c.DNSNames)...)
	return append(misfits, misfitNames("the address", addressStrings(request.IPAddresses), c.Addresses)...)
}

// maxMisfits limits the number of reported names or addresses, because a CSR may contain thousands.
const maxMisfits = 10

func misfitNames(what string, found, want []string) []string {
	var misfits []string
	for _, name := range found {
		if !slices.Contains(want, name) {
			misfits = append(misfits, fmt.Sprintf("%s %.100q does not belong to the node", what, name))
		}
	}
	for _, name := range want {
		if !slices.Contains(found, name) {
			misfits = append(misfits, fmt.Sprintf("%s %s is missing", what, name))
		}
	}
	sort.Strings(misfits)
	if more := len(misfits) - maxMisfits; more > 0 {
		misfits = append(misfits[:maxMisfits], fmt.Sprintf("%d more like these", more))
	}
	return misfits
}
