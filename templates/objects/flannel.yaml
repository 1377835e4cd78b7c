# This is not a text template. plan/internal/component/flannel.go sets the commented values as data.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: flannel
  namespace: kube-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flannel
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [nodes/status]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flannel
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: flannel
subjects:
- kind: ServiceAccount
  name: flannel
  namespace: kube-system
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: flannel
  namespace: kube-system
# data: net-conf.json
---
# flannel only forwards packets between nodes. kinstall writes the CNI configuration
# with each node's subnet.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: flannel
  namespace: kube-system
  labels:
    app.kubernetes.io/name: flannel
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: flannel
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: "10%"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: flannel
      # annotations: the configuration's digest; flannel reads it when it starts.
    spec:
      hostNetwork: true
      priorityClassName: system-node-critical
      serviceAccountName: flannel
      tolerations:
      - operator: Exists
      containers:
      - name: flannel
        # image
        imagePullPolicy: IfNotPresent
        command:
        - /opt/bin/flanneld
        - --kube-subnet-mgr
        - --iface=$(NODE_ADDRESS)
        - --public-ip=$(NODE_ADDRESS)
        - --ip-masq=false
        - --iptables-forward-rules=false
        env:
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: NODE_ADDRESS
          valueFrom:
            fieldRef:
              fieldPath: status.hostIP
        # KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT: the endpoint
        resources:
          requests:
            cpu: 100m
            memory: 50Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
            add: [NET_ADMIN, NET_RAW]
        volumeMounts:
        - name: run
          mountPath: /run/flannel
        - name: configuration
          mountPath: /etc/kube-flannel
          readOnly: true
      volumes:
      - name: run
        hostPath:
          path: /run/flannel
          type: DirectoryOrCreate
      - name: configuration
        configMap:
          name: flannel
