# This is not a text template. plan/internal/component/networkpolicies.go sets the commented
# values as data.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kube-router
  namespace: kube-system
---
# It looks at services, too, whatever it is told to do.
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
# kube-router enforces network policies and does nothing else: routes are the network's,
# services kube-proxy's.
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
        # As often as hosts look whether their own rules are there: those would let all
        # packets through if they came first.
        - --iptables-sync-period=1m0s
        # --service-cluster-ip-range: the service network
        env:
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        # KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT: the endpoint
        # It is ready when its rules are there.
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
      # Of all who change rules with the older variant of iptables.
      - name: lock
        hostPath:
          path: /run/xtables.lock
          type: FileOrCreate
