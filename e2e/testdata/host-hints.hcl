# One control-plane node, its replacement, and two workers.

cluster "wuxia" {
  version = "1.37.3"
}

network "routes" {}

dns {
  upstreams = []
}

host "shaolin" {
  address = "10.88.0.11"
  roles   = ["etcd", "control-plane"]
}

host "wudang" {
  address = "10.88.0.12"
  roles   = ["etcd", "control-plane"]
}

host "huashan" {
  address = "10.88.0.21"
  roles   = ["worker"]
}

host "kunlun" {
  address = "10.88.0.22"
  roles   = ["worker"]
}
