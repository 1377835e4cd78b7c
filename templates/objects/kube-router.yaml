# This is not a text template. plan/internal/component/networkpolicies.go sets the commented
# values as data.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-router
  namespace: kube-system
---
# kube-router watches Services even when its service proxy is off.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kube-router
rules:
- apiGroups: [""]
  resources: [endpoints, namespaces, nodes, pods, services]
  verbs: [get, list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, watch]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kube-router
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kube-router
subjects:
- kind: ServiceAccount
  name: kube-router
  namespace: kube-system
---
# kube-router only enforces network policies. The pod network manages routes, and
# kube-proxy manages Services.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: kube-router
  namespace: kube-system
  labels:
    app.kubernetes.io/name: kube-router
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: kube-router
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: "10%"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kube-router
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      serviceAccountName: kube-router
      tolerations:
      - operator: Exists
      containers:
      - name: kube-router
        # image
        imagePullPolicy: IfNotPresent
        args:
        - --run-firewall=true
        - --run-router=false
        - --run-service-proxy=false
        # Sync as often as hosts restore kinstall's own rules. If those rules came before
        # kube-router's rules, they would accept all packets.
        - --iptables-sync-period=1m0s
        # --service-cluster-ip-range: the service network
        env:
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        # KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT: the endpoint
        # The pod is ready when its rules are installed.
        startupProbe:
          exec:
            command: [iptables, -w, -n, -L, KUBE-ROUTER-FORWARD]
          periodSeconds: 2
          timeoutSeconds: 10
          failureThreshold: 60
        livenessProbe:
          httpGet:
            path: /healthz
            port: 20244
          periodSeconds: 20
          timeoutSeconds: 10
        resources:
          requests:
            cpu: 100m
            memory: 50Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop: [ALL]
            add: [NET_ADMIN, NET_RAW]
        volumeMounts:
        - name: lock
          mountPath: /run/xtables.lock
      volumes:
      # All programs that use legacy iptables share this lock file.
      - name: lock
        hostPath:
          path: /run/xtables.lock
          type: FileOrCreate
