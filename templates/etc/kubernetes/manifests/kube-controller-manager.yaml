apiVersion: v1
kind: Pod
metadata:
  name: kube-controller-manager
  namespace: kube-system
  labels:
    component: kube-controller-manager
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
  - name: kube-controller-manager
    image: {{quote .Image}}
    imagePullPolicy: IfNotPresent
    command:
    - kube-controller-manager
{{- range .Args}}
    - {{pod (print "--" .Name "=" .Value)}}
{{- end}}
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
      {{- template "probe" dict "Path" "/healthz" "Port" 10257 "Host" .Address "Anonymous" true}}
      periodSeconds: 2
      timeoutSeconds: 15
      failureThreshold: 150
    livenessProbe:
      {{- template "probe" dict "Path" "/healthz" "Port" 10257 "Host" .Address "Anonymous" true}}
      initialDelaySeconds: 10
      periodSeconds: 10
      timeoutSeconds: 15
      failureThreshold: 8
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
