# Two masters behind a balancer, for what API servers store: the third host is a node
# and a member of etcd.

cluster "wuxia" {
  version  = "1.37.3"
  endpoint = "kubernetes.default.svc:8443"
}

network "routes" {}

load_balancer "nginx" {
  hosts = ["emei"]
  port  = 8443
}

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
  roles   = ["etcd", "worker"]
}
