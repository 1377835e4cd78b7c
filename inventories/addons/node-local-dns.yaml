# A DNS cache on every node, which queries the cluster DNS over TCP. Pods use the cache when
# the kubelets' clusterDNS is its address; see docs/guides/addons.md.
apiVersion: v1
kind: ConfigMap
metadata: {name: node-local-dns, namespace: kube-system}
data:
  Corefile: |
    .:53 {
        errors
        health
        reload
        prometheus :9153
        cache 30
        forward . {$KUBE_DNS_SERVICE_HOST} {
            force_tcp
        }
    }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: node-local-dns, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: node-local-dns}}
  template:
    metadata: {labels: {k8s-app: node-local-dns}}
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      dnsPolicy: Default
      tolerations: [{operator: Exists}]
      containers:
      - name: cache
        image: registry.k8s.io/coredns/coredns:v1.15.0 # nodes already have the image of dns.version
        args: [-conf, /etc/coredns/Corefile]
        readinessProbe: {httpGet: {path: /health, port: 8080}, periodSeconds: 2}
        lifecycle: {preStop: {sleep: {seconds: 5}}} # keep serving until the node uses another cache
        resources: {requests: {cpu: 25m, memory: 32Mi}}
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {add: [NET_BIND_SERVICE], drop: [ALL]}}
        volumeMounts: [{name: config, mountPath: /etc/coredns, readOnly: true}]
      volumes: [{name: config, configMap: {name: node-local-dns}}]
---
apiVersion: v1
kind: Service
metadata: {name: node-local-dns, namespace: kube-system}
spec:
  clusterIP: 10.96.0.11 # within cluster.service_cidr
  # If a node's cache is down, another node's cache answers. With Kubernetes 1.33, write
  # "internalTrafficPolicy: Local" instead.
  trafficDistribution: PreferSameNode
  selector: {k8s-app: node-local-dns}
  ports:
  - {name: dns, port: 53, protocol: UDP}
  - {name: dns-tcp, port: 53, protocol: TCP}
