# Two nodes: for what users add to a cluster and to its hosts.

cluster "addons" {
  version = "1.37.3"
}

network "routes" {}

dns {
  upstreams = []
}

host "huashan" {
  address        = "10.89.0.11"
  tunnel_address = "10.92.0.11/24"
  roles          = ["etcd", "master"]
  taints         = []
}

host "hengshan" {
  address        = "10.89.0.12"
  tunnel_address = "10.92.0.12/24"
  roles          = ["worker"]
}
