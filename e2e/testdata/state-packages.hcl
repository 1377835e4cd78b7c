# A master with the load balancer, and a worker: for machines with a life before.

cluster "wuxia" {
  version  = "1.37.3"
  endpoint = "kubernetes.default.svc:8443"
}

etcd {
  version = "3.7.5"
}

network "routes" {}

load_balancer "nginx" {
  hosts = ["emei"]
  port  = 8443
}

dns {
  upstreams = []
}

host "emei" {
  address = "10.88.0.13"
  roles   = ["etcd", "master"]
}

host "huashan" {
  address = "10.88.0.14"
  roles   = ["worker"]
}
