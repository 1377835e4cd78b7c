cluster "calico" {
  version  = "1.37.3"
  pod_cidr = "192.168.0.0/16"
}

network "external" {}

host "solo" {
  address = "192.168.56.11"
  roles   = ["etcd", "control-plane"]
  taints  = []
}
