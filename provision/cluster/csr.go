package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/resource"
)

// The function decided reports whether a CSR has been approved or denied.
func decided(csr *certificatesv1.CertificateSigningRequest) bool {
	return slices.ContainsFunc(csr.Status.Conditions, func(c certificatesv1.CertificateSigningRequestCondition) bool {
		return c.Type == certificatesv1.CertificateApproved || c.Type == certificatesv1.CertificateDenied
	})
}

// ServingRequests returns the pending kubelet serving CSRs, sorted by name.
func (c *Client) ServingRequests(ctx context.Context) ([]resource.CertificateRequest, error) {
	var requests []resource.CertificateRequest
	err := c.retry(ctx, "list certificate requests", apierrors.IsForbidden, func(ctx context.Context) error {
		list, err := c.requests.List(ctx, metav1.ListOptions{FieldSelector: "spec.signerName=" + resource.ServingSigner})
		if err != nil {
			return err
		}
		requests = nil
		for _, csr := range list.Items {
			if decided(&csr) || csr.Spec.SignerName != resource.ServingSigner {
				continue
			}
			r := resource.CertificateRequest{Name: csr.Name, UID: string(csr.UID), Username: csr.Spec.Username, Groups: csr.Spec.Groups, Signer: csr.Spec.SignerName, PEM: csr.Spec.Request}
			for _, usage := range csr.Spec.Usages {
				r.Usages = append(r.Usages, string(usage))
			}
			requests = append(requests, r)
		}
		return nil
	})
	slices.SortFunc(requests, func(a, b resource.CertificateRequest) int { return strings.Compare(a.Name, b.Name) })
	return requests, err
}

// Decide approves a CSR. If the caller passes any mismatches between the CSR and the inventory
// (misfits), Decide denies the CSR instead. A CSR's spec is immutable, so it can't have changed
// since the caller checked it.
//
// Decide returns false if someone else has already deleted, approved or denied the CSR, or has
// replaced it with another CSR of the same name.
func (c *Client) Decide(ctx context.Context, r resource.CertificateRequest, misfits []string) (done bool, err error) {
	condition := certificatesv1.CertificateSigningRequestCondition{
		Type: certificatesv1.CertificateApproved, Status: corev1.ConditionTrue, Reason: "FitsInventory", Message: "user, groups, names and addresses are as in kinstall's inventory",
	}
	if len(misfits) > 0 {
		condition.Type, condition.Reason, condition.Message = certificatesv1.CertificateDenied, "NotInInventory", strings.Join(misfits, "; ")
	}
	err = c.retry(ctx, fmt.Sprintf("approve or deny certificate request %q", r.Name), apierrors.IsForbidden, func(ctx context.Context) error {
		csr, err := c.requests.Get(ctx, r.Name, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err):
			return nil
		case err != nil:
			return err
		case string(csr.UID) != r.UID:
			return nil
		case decided(csr):
			// An earlier attempt of this call may have approved or denied the CSR, and lost the
			// response.
			done = slices.ContainsFunc(csr.Status.Conditions, func(c certificatesv1.CertificateSigningRequestCondition) bool {
				return c.Type == condition.Type && c.Reason == condition.Reason
			})
			return nil
		}
		// The update includes the UID and resource version that were just read. If someone replaces
		// the CSR in the meantime, the update fails with a conflict.
		csr.Status.Conditions = append(csr.Status.Conditions, condition)
		_, err = c.requests.UpdateApproval(ctx, r.Name, csr, metav1.UpdateOptions{FieldManager: FieldManager})
		done = err == nil
		return err
	})
	return done, err
}
