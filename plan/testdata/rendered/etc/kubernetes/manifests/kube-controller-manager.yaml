apiVersion: v1
kind: Pod
metadata:
  name: kube-controller-manager
  namespace: kube-system
  labels:
    component: kube-controller-manager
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
  - name: kube-controller-manager
    image: "registry.k8s.io/kube-controller-manager:v1.37.3"
    imagePullPolicy: IfNotPresent
    command:
    - kube-controller-manager
    - "--allocate-node-cidrs=false"
    - "--authentication-kubeconfig=/etc/kubernetes/controller-manager.conf"
    - "--authorization-kubeconfig=/etc/kubernetes/controller-manager.conf"
    - "--bind-address=127.0.0.1"
    - "--client-ca-file=/etc/kubernetes/pki/ca.crt"
    - "--cluster-name=wuxia"
    - "--cluster-signing-cert-file=/etc/kubernetes/pki/ca.crt"
    - "--cluster-signing-key-file=/etc/kubernetes/pki/ca.key"
    - "--controllers=*,tokencleaner"
    - "--kubeconfig=/etc/kubernetes/controller-manager.conf"
    - "--leader-elect=true"
    - "--leader-elect-lease-duration=20s"
    - "--leader-elect-renew-deadline=15s"
    - "--profiling=false"
    - "--requestheader-client-ca-file=/etc/kubernetes/pki/front-proxy-ca.crt"
    - "--root-ca-file=/etc/kubernetes/pki/ca.crt"
    - "--service-account-private-key-file=/etc/kubernetes/pki/sa.key"
    - "--use-service-account-credentials=true"
    resources:
      requests:
        cpu: 200m
    startupProbe:
      httpGet:
        host: "127.0.0.1"
        path: /healthz
        port: 10257
        scheme: HTTPS
      periodSeconds: 2
      timeoutSeconds: 15
      failureThreshold: 150
    livenessProbe:
      httpGet:
        host: "127.0.0.1"
        path: /healthz
        port: 10257
        scheme: HTTPS
      initialDelaySeconds: 10
      periodSeconds: 10
      timeoutSeconds: 15
      failureThreshold: 8
    volumeMounts:
    - name: "ca-crt"
      mountPath: "/etc/kubernetes/pki/ca.crt"
      readOnly: true
    - name: "ca-key"
      mountPath: "/etc/kubernetes/pki/ca.key"
      readOnly: true
    - name: "front-proxy-ca-crt"
      mountPath: "/etc/kubernetes/pki/front-proxy-ca.crt"
      readOnly: true
    - name: "sa-key"
      mountPath: "/etc/kubernetes/pki/sa.key"
      readOnly: true
    - name: "controller-manager-crt"
      mountPath: "/etc/kubernetes/pki/controller-manager.crt"
      readOnly: true
    - name: "controller-manager-key"
      mountPath: "/etc/kubernetes/pki/controller-manager.key"
      readOnly: true
    - name: "controller-manager-conf"
      mountPath: "/etc/kubernetes/controller-manager.conf"
      readOnly: true
    - name: "system-authorities"
      mountPath: "/etc/ssl/certs"
      readOnly: true
  volumes:
  - name: "ca-crt"
    hostPath:
      path: "/etc/kubernetes/pki/ca.crt"
      type: File
  - name: "ca-key"
    hostPath:
      path: "/etc/kubernetes/pki/ca.key"
      type: File
  - name: "front-proxy-ca-crt"
    hostPath:
      path: "/etc/kubernetes/pki/front-proxy-ca.crt"
      type: File
  - name: "sa-key"
    hostPath:
      path: "/etc/kubernetes/pki/sa.key"
      type: File
  - name: "controller-manager-crt"
    hostPath:
      path: "/etc/kubernetes/pki/controller-manager.crt"
      type: File
  - name: "controller-manager-key"
    hostPath:
      path: "/etc/kubernetes/pki/controller-manager.key"
      type: File
  - name: "controller-manager-conf"
    hostPath:
      path: "/etc/kubernetes/controller-manager.conf"
      type: File
  - name: "system-authorities"
    hostPath:
      path: "/etc/ssl/certs"
      type: DirectoryOrCreate
