apiVersion: v1
kind: Pod
metadata:
  name: kube-apiserver
  namespace: kube-system
  labels:
    component: kube-apiserver
    tier: control-plane
  annotations:
    kinstall.io/inputs: "@INPUTS@"
spec:
  hostNetwork: true
  priority: 2000001000
  priorityClassName: system-node-critical
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  containers:
  - name: kube-apiserver
    image: "registry.k8s.io/kube-apiserver:v1.37.3"
    imagePullPolicy: IfNotPresent
    command:
    - kube-apiserver
    - "--advertise-address=10.88.0.13"
    - "--allow-privileged=true"
    - "--audit-log-maxage=30"
    - "--audit-log-maxbackup=10"
    - "--audit-log-maxsize=100"
    - "--audit-log-path=/var/log/kubernetes/audit/audit.log"
    - "--audit-policy-file=/etc/kubernetes/apiserver/audit-policy.yaml"
    - "--authentication-config=/etc/kubernetes/apiserver/authentication.yaml"
    - "--authorization-mode=Node,RBAC"
    - "--client-ca-file=/etc/kubernetes/pki/ca.crt"
    - "--enable-admission-plugins=NodeRestriction"
    - "--enable-bootstrap-token-auth=true"
    - "--etcd-cafile=/etc/kubernetes/pki/etcd/ca.crt"
    - "--etcd-certfile=/etc/kubernetes/pki/apiserver-etcd-client.crt"
    - "--etcd-keyfile=/etc/kubernetes/pki/apiserver-etcd-client.key"
    - "--etcd-servers=https://127.0.0.1:2378"
    - "--goaway-chance=0.001"
    - "--kubelet-certificate-authority=/etc/kubernetes/pki/ca.crt"
    - "--kubelet-client-certificate=/etc/kubernetes/pki/apiserver-kubelet-client.crt"
    - "--kubelet-client-key=/etc/kubernetes/pki/apiserver-kubelet-client.key"
    - "--kubelet-preferred-address-types=InternalIP,Hostname"
    - "--profiling=false"
    - "--proxy-client-cert-file=/etc/kubernetes/pki/front-proxy-client.crt"
    - "--proxy-client-key-file=/etc/kubernetes/pki/front-proxy-client.key"
    - "--requestheader-allowed-names=front-proxy-client"
    - "--requestheader-client-ca-file=/etc/kubernetes/pki/front-proxy-ca.crt"
    - "--requestheader-extra-headers-prefix=X-Remote-Extra-"
    - "--requestheader-group-headers=X-Remote-Group"
    - "--requestheader-username-headers=X-Remote-User"
    - "--secure-port=6443"
    - "--service-account-extend-token-expiration=false"
    - "--service-account-issuer=https://kubernetes.default.svc.cluster.local"
    - "--service-account-key-file=/etc/kubernetes/pki/sa.pub"
    - "--service-account-signing-key-file=/etc/kubernetes/pki/sa.key"
    - "--service-cluster-ip-range=10.96.0.0/12"
    - "--shutdown-delay-duration=3s"
    - "--shutdown-watch-termination-grace-period=2s"
    - "--tls-cert-file=/etc/kubernetes/pki/apiserver.crt"
    - "--tls-cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"
    - "--tls-private-key-file=/etc/kubernetes/pki/apiserver.key"
    ports:
    - name: https
      containerPort: 6443
      hostPort: 6443
      protocol: TCP
    resources:
      requests:
        cpu: 250m
    startupProbe:
      httpGet:
        host: "10.88.0.13"
        path: /livez
        port: 6443
        scheme: HTTPS
      periodSeconds: 2
      timeoutSeconds: 15
      failureThreshold: 150
    livenessProbe:
      httpGet:
        host: "10.88.0.13"
        path: /livez
        port: 6443
        scheme: HTTPS
      initialDelaySeconds: 10
      periodSeconds: 10
      timeoutSeconds: 15
      failureThreshold: 8
    readinessProbe:
      httpGet:
        host: "10.88.0.13"
        path: /readyz
        port: 6443
        scheme: HTTPS
      periodSeconds: 1
      timeoutSeconds: 15
      failureThreshold: 3
    volumeMounts:
    - name: "pki"
      mountPath: "/etc/kubernetes/pki"
      readOnly: true
    - name: "audit-policy-yaml"
      mountPath: "/etc/kubernetes/apiserver/audit-policy.yaml"
      readOnly: true
    - name: "authentication-yaml"
      mountPath: "/etc/kubernetes/apiserver/authentication.yaml"
      readOnly: true
    - name: "system-authorities"
      mountPath: "/etc/ssl/certs"
      readOnly: true
    - name: "log"
      mountPath: "/var/log/kubernetes/audit"
  volumes:
  - name: "pki"
    hostPath:
      path: "/etc/kubernetes/pki"
      type: Directory
  - name: "audit-policy-yaml"
    hostPath:
      path: "/etc/kubernetes/apiserver/audit-policy.yaml"
      type: File
  - name: "authentication-yaml"
    hostPath:
      path: "/etc/kubernetes/apiserver/authentication.yaml"
      type: File
  - name: "system-authorities"
    hostPath:
      path: "/etc/ssl/certs"
      type: DirectoryOrCreate
  - name: "log"
    hostPath:
      path: "/var/log/kubernetes/audit"
      type: DirectoryOrCreate
