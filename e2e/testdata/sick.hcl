# Three control-plane nodes and a worker, with the default load balancer on each node.

cluster "wuxia" {
  version = "1.37.3"
}

network "routes" {}

dns {
  upstreams = []
}

host "shaolin" {
  address = "10.88.0.11"
  roles   = ["etcd", "master"]
}

host "wudang" {
  address = "10.88.0.12"
  roles   = ["etcd", "master"]
}

host "emei" {
  address = "10.88.0.13"
  roles   = ["etcd", "master"]
}

host "huashan" {
  address = "10.88.0.14"
  roles   = ["worker"]
}
