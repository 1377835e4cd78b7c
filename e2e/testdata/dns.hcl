# A control-plane node and a worker: CoreDNS has no spare node.

cluster "dns" {
  version = "1.37.3"
}

network "routes" {}

dns {
  upstreams = []
  per_node  = false
}

host "taishan" {
  address = "10.89.0.11"
  roles   = ["etcd", "control-plane"]
}

host "huashan" {
  address = "10.89.0.12"
  roles   = ["worker"]
}
