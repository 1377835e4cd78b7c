# Pods see few files of their hosts.
cluster "lab" {
  version = "1.36.3"
}

api_server {
  args = {
    "audit-policy-file"                       = "/etc/audit.yaml"
    "authentication-token-webhook-config-file" = "/etc/kubernetes/pki/webhook.conf"
    "tracing-config-file"                     = "/srv/tracing.yaml"
  }
}

controller_manager {
  args = {
    "cluster-signing-legacy-unknown-cert-file" = "/etc/kubernetes/pki/ca.crt"
    "cluster-signing-kubelet-client-cert-file" = "/etc/kubernetes/pki/nodes.crt"
  }
}

scheduler {
  args = { "tls-cert-file" = "/srv/scheduler.crt" }
}

host "kunlun" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
}
