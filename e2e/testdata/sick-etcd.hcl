# etcd on three hosts of its own, two control-plane nodes with a virtual IP, and a worker.

cluster "wuxia" {
  version  = "1.37.3"
  endpoint = "kubernetes.default.svc:8443"
}

network "routes" {}

load_balancer "haproxy" {
  hosts = ["wudang", "emei"]
  vip   = "10.88.0.40"
  port  = 8443
}

dns {
  upstreams = []
}

host "wudang" {
  address = "10.88.0.12"
  roles   = ["master"]
}

host "emei" {
  address = "10.88.0.13"
  roles   = ["master"]
}

host "huashan" {
  address = "10.88.0.14"
  roles   = ["worker"]
}

host "taishan" {
  address = "10.88.0.21"
  roles   = ["etcd"]
}

host "songshan" {
  address = "10.88.0.22"
  roles   = ["etcd"]
}

host "hengshan" {
  address = "10.88.0.23"
  roles   = ["etcd"]
}
