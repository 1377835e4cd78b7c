cluster "c" {
  version = "1.36.3"
}

host "a" {
  address = "10.27.1.1"
  roles   = ["etcd", "control-plane"]
}

addon "web" {
  manifests = ["web.yaml"]
  ignore_changes = {
    "deployment/web" = ["spec.replicas"]
    Deployment       = ["/spec/replicas", "metadata.name", "spec.replicas", "spec.replicas"]
  }
}

removed "web" {}
