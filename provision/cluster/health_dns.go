package cluster

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/kinstall/kinstall/plan/fact"
	"github.com/kinstall/kinstall/plan/panics"
)

const (
	coreDNSAccount = "coredns"
	// sampledLogs is the maximum number of CoreDNS pods whose log is read. logLines is the number
	// of lines per log.
	sampledLogs = 4
	logLines    = 200
	// watchRetry is the longest pause after which CoreDNS repeats a failed request.
	watchRetry = time.Minute
	// persistent is how long CoreDNS's requests must keep failing before kinstall
	// reports a problem. Shorter failures are normal, because a starting API server may briefly
	// reject valid tokens.
	persistent = 10 * time.Second
	// tokenRenewal is the age at which the kubelet replaces a pod's token.
	tokenRenewal = 48 * time.Minute
)

// rejectedCredentials matches log lines of CoreDNS about a token or a CA that doesn't work.
var rejectedCredentials = regexp.MustCompile(`(?i)failed to (?:list|watch).*(?:Unauthorized|provide credentials|signed by unknown authority)`)

// logsError means that no CoreDNS log could be read.
type logsError struct {
	error
	nodes []string
}

// coreDNS checks whether CoreDNS can read the API. The readiness probe does not show this: a pod
// that has synchronized once stays ready and serves outdated records.
func (h *healthCheck) coreDNS(ctx context.Context) error {
	list, err := h.pods.Pods(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{LabelSelector: "k8s-app=kube-dns"})
	if err != nil {
		return err
	}
	pods := slices.DeleteFunc(list.Items, func(pod corev1.Pod) bool {
		return pod.DeletionTimestamp != nil || pod.Spec.ServiceAccountName != coreDNSAccount ||
			!slices.ContainsFunc(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.State.Running != nil })
	})
	if len(pods) == 0 {
		return nil // plan.Unusable reports that CoreDNS is not running
	}
	for _, p := range []permission{{"watch", "", "services"}, {"watch", "", "namespaces"}, {"watch", "discovery.k8s.io", "endpointslices"}} {
		review, err := h.review(ctx, systemServiceAccount+coreDNSAccount, p)
		if err != nil {
			return err
		}
		if !review.Allowed {
			h.found.DNSDenied = p.String()
			break
		}
	}
	readable := slices.DeleteFunc(slices.Clone(pods), func(pod corev1.Pod) bool { return h.skips(pod.Spec.NodeName) })
	unread := h.rejectionsInLogs(ctx, readable[:min(len(readable), sampledLogs)])
	return cmp.Or(h.orphanedTokens(ctx, pods), unread)
}

// orphanedTokens finds CoreDNS pods whose token belongs to a deleted ServiceAccount. Reading the
// logs is not enough, because the pods log errors only minutes later, when their open watches end.
func (h *healthCheck) orphanedTokens(ctx context.Context, pods []corev1.Pod) error {
	account, err := h.metadata.Resource(corev1.SchemeGroupVersion.WithResource("serviceaccounts")).Namespace(metav1.NamespaceSystem).Get(ctx, coreDNSAccount, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	for i := range pods {
		pod := fact.RejectedPod{Name: pods[i].Name, Node: pods[i].Spec.NodeName, Message: "its ServiceAccount coredns was deleted, so its token is invalid"}
		if err == nil {
			pod.Age = h.now.Sub(account.CreationTimestamp.Time)
			if !pods[i].CreationTimestamp.Before(&account.CreationTimestamp) || pod.Age > tokenRenewal {
				continue
			}
		}
		h.found.DNSRejected = append(h.found.DNSRejected, pod)
	}
	return nil
}

// rejectionsInLogs finds pods that keep logging authentication errors.
func (h *healthCheck) rejectionsInLogs(ctx context.Context, pods []corev1.Pod) error {
	ctx, cancel := context.WithTimeout(ctx, 2*tryTimeout)
	defer cancel()
	logs, errs := make([][]byte, len(pods)), make([]error, len(pods))
	lines, seconds := int64(logLines), int64(2*watchRetry/time.Second)
	panics.Each(len(pods), func(i int) {
		options := &corev1.PodLogOptions{Container: "coredns", Timestamps: true, TailLines: &lines, SinceSeconds: &seconds}
		logs[i], errs[i] = h.readLog(ctx, metav1.NamespaceSystem, pods[i].Name, options)
	})
	var unread logsError
	for i := range pods {
		if errs[i] != nil {
			// A pod's status can be outdated, as after a restore. If the pod is gone (404) or its
			// container does not run (400), there is nothing to check. A missing kubeletBinding (404)
			// is reported as drift.
			if !apierrors.IsNotFound(errs[i]) && !apierrors.IsBadRequest(errs[i]) {
				unread = logsError{errs[i], append(unread.nodes, pods[i].Spec.NodeName)}
			}
			continue
		}
		var first, last time.Time
		var message string
		for line := range strings.Lines(string(logs[i])) {
			stamp, text, _ := strings.Cut(line, " ")
			if at, err := time.Parse(time.RFC3339Nano, stamp); err == nil && rejectedCredentials.MatchString(text) {
				if last, message = at, rejectedCredentials.FindString(text); first.IsZero() {
					first = at
				}
			}
		}
		if age := h.now.Sub(last); last.Sub(first) >= persistent && age <= watchRetry {
			h.found.DNSRejected = append(h.found.DNSRejected, fact.RejectedPod{Name: pods[i].Name, Node: pods[i].Spec.NodeName, Message: message, Age: age})
		}
	}
	if unread.error != nil && !slices.Contains(errs, nil) {
		return &unread
	}
	return nil
}
