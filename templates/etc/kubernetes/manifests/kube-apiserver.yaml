apiVersion: v1
kind: Pod
metadata:
  name: kube-apiserver
  namespace: kube-system
  labels:
    component: kube-apiserver
    tier: control-plane
  annotations:
    kinstall.io/inputs: {{quote .Inputs}}
spec:
  hostNetwork: true
  priority: 2000001000
  priorityClassName: system-node-critical
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  containers:
  - name: kube-apiserver
    image: {{quote .Image}}
    imagePullPolicy: IfNotPresent
    command:
    - kube-apiserver
{{- range .Args}}
    - {{pod (print "--" .Name "=" .Value)}}
{{- end}}
    ports:
    - name: https
      containerPort: 6443
      hostPort: 6443
      protocol: TCP
{{- if .Env}}
    env:
{{- range .Env}}
    - name: {{quote .Name}}
      value: {{pod .Value}}
{{- end}}
{{- end}}
    resources:
      requests:
{{- range .Requests}}
        {{word .Name}}: {{word .Value}}
{{- end}}
    startupProbe:
      {{- template "probe" dict "Path" "/livez" "Port" 6443 "Host" .Address "Anonymous" .Anonymous}}
      periodSeconds: 2
      timeoutSeconds: 15
      failureThreshold: 150
    livenessProbe:
      {{- template "probe" dict "Path" "/livez" "Port" 6443 "Host" .Address "Anonymous" .Anonymous}}
      initialDelaySeconds: 10
      periodSeconds: 10
      timeoutSeconds: 15
      failureThreshold: 8
    readinessProbe:
      {{- template "probe" dict "Path" "/readyz" "Port" 6443 "Host" .Address "Anonymous" .Anonymous}}
      periodSeconds: 1
      timeoutSeconds: 15
      failureThreshold: 3
    volumeMounts:
{{- range .Mounts}}
    - name: {{quote .Name}}
      mountPath: {{quote .Path}}
      {{- if not .Writable}}
      readOnly: true
      {{- end}}
{{- end}}
  volumes:
{{- range .Mounts}}
  - name: {{quote .Name}}
    hostPath:
      path: {{quote (or .HostPath .Path)}}
      type: {{.Type}}
{{- end}}
