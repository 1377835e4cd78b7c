# An idle pod on each node. Its address proves that pods start there, and the probe tests the
# pod network from its network namespace. plan/internal/component/gates.go sets the commented
# values as data.
apiVersion: v1
kind: Service
metadata:
  name: network-check
  namespace: kube-system
  labels:
    k8s-app: network-check
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    k8s-app: network-check
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: network-check
  namespace: kube-system
  labels:
    k8s-app: network-check
spec:
  selector:
    matchLabels:
      k8s-app: network-check
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 100%
  template:
    metadata:
      labels:
        k8s-app: network-check
    spec:
      # This priority keeps the pod on a node that is under resource pressure.
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      enableServiceLinks: false
      dnsPolicy: Default
      terminationGracePeriodSeconds: 1
      tolerations:
      - operator: Exists
      nodeSelector:
        kubernetes.io/os: linux
      containers:
      - name: pause
        # image
        imagePullPolicy: IfNotPresent
        resources:
          requests:
            cpu: 1m
            memory: 1Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
          readOnlyRootFilesystem: true
          runAsNonRoot: true
          runAsUser: 65535
          runAsGroup: 65535
