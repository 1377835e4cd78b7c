# Three masters and a worker behind a load balancer that kinstall knows nothing of.

cluster "hidden" {
  version  = "1.37.3"
  endpoint = "10.88.0.20:6443"

  cert_sans = ["10.88.0.20"]
}

network "routes" {}

load_balancer "external" {}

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
