# A control-plane node and two workers with a pod network that the user provides.

cluster "solo" {
  version = "1.37.3"
}

network "external" {}

dns {
  upstreams = []
}

host "taishan" {
  address = "10.89.0.11"
  roles   = ["etcd", "master"]
  taints  = []
}

host "huashan" {
  address = "10.89.0.12"
  roles   = ["worker"]
}

host "hengshan" {
  address = "10.89.0.13"
  roles   = ["worker"]
}
