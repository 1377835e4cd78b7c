apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection:
  kubeconfig: {{quote .Kubeconfig}}
clusterCIDR: {{quote .PodCIDR}}
hostnameOverride: {{quote .Node}}
{{- if .Metrics}}
metricsBindAddress: {{quote .Metrics}}
{{- end}}
mode: {{.Mode}}
