apiVersion: v1
kind: Pod
metadata:
  name: kube-scheduler
  namespace: kube-system
  labels:
    component: kube-scheduler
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
  - name: kube-scheduler
    image: "registry.k8s.io/kube-scheduler:v1.37.3"
    imagePullPolicy: IfNotPresent
    command:
    - kube-scheduler
    - "--authentication-kubeconfig=/etc/kubernetes/scheduler.conf"
    - "--authorization-kubeconfig=/etc/kubernetes/scheduler.conf"
    - "--bind-address=127.0.0.1"
    - "--kubeconfig=/etc/kubernetes/scheduler.conf"
    - "--leader-elect=true"
    - "--leader-elect-lease-duration=20s"
    - "--leader-elect-renew-deadline=15s"
    - "--profiling=false"
    resources:
      requests:
        cpu: 100m
    startupProbe:
      httpGet:
        host: "127.0.0.1"
        path: /livez
        port: 10259
        scheme: HTTPS
      periodSeconds: 2
      timeoutSeconds: 15
      failureThreshold: 150
    livenessProbe:
      httpGet:
        host: "127.0.0.1"
        path: /livez
        port: 10259
        scheme: HTTPS
      initialDelaySeconds: 10
      periodSeconds: 10
      timeoutSeconds: 15
      failureThreshold: 8
    volumeMounts:
    - name: "ca-crt"
      mountPath: "/etc/kubernetes/pki/ca.crt"
      readOnly: true
    - name: "scheduler-crt"
      mountPath: "/etc/kubernetes/pki/scheduler.crt"
      readOnly: true
    - name: "scheduler-key"
      mountPath: "/etc/kubernetes/pki/scheduler.key"
      readOnly: true
    - name: "scheduler-conf"
      mountPath: "/etc/kubernetes/scheduler.conf"
      readOnly: true
    - name: "system-authorities"
      mountPath: "/etc/ssl/certs"
      readOnly: true
  volumes:
  - name: "ca-crt"
    hostPath:
      path: "/etc/kubernetes/pki/ca.crt"
      type: File
  - name: "scheduler-crt"
    hostPath:
      path: "/etc/kubernetes/pki/scheduler.crt"
      type: File
  - name: "scheduler-key"
    hostPath:
      path: "/etc/kubernetes/pki/scheduler.key"
      type: File
  - name: "scheduler-conf"
    hostPath:
      path: "/etc/kubernetes/scheduler.conf"
      type: File
  - name: "system-authorities"
    hostPath:
      path: "/etc/ssl/certs"
      type: DirectoryOrCreate
