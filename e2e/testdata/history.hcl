# One control-plane node and two workers, managed from several directories.

cluster "team" {
  version = "1.37.3"
}

network "routes" {}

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
  labels  = { zone = "north" }
}

host "songshan" {
  address = "10.89.0.13"
  roles   = ["worker"]
}
