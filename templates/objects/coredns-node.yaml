# A CoreDNS pod on each node, for dns.per_node. plan/internal/component/dns_placement.go copies the
# rest of the pod from the Deployment in coredns.yaml.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: coredns-node
  namespace: kube-system
  labels:
    k8s-app: kube-dns
spec:
  # CoreDNS can be ready for a moment before it detects a forwarding loop and exits.
  minReadySeconds: 5
  # While its pod is replaced, a node uses other pods. A surge could preempt pods on a full node.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 34%
  selector:
    matchLabels:
      k8s-app: kube-dns
      app.kubernetes.io/name: coredns-node
  template:
    metadata:
      labels:
        # The Service selects this label, and so do the NetworkPolicies that allow DNS.
        k8s-app: kube-dns
        app.kubernetes.io/name: coredns-node
    spec:
      # With a higher priority, these pods would preempt old replicas whose anti-affinity selects them.
      priorityClassName: system-cluster-critical
      # Each reboot of a node waits this long. CoreDNS exits after 5 s (lameduck).
      terminationGracePeriodSeconds: 10
      tolerations:
      - operator: Exists
