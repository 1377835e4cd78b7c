# A cluster on machines with four distributions, which is upgraded; two share an address.

cluster "wuxia" {
  version  = "1.36.3"
  endpoint = "kubernetes.default.svc:8443"
}

etcd {
  version = "3.6.16"
}

network "routes" {}

load_balancer "nginx" {
  hosts = ["emei", "wudang"]
  vip   = "10.88.0.40"
  port  = 8443
}

host "shaolin" {
  address = "10.88.0.11"
  roles   = ["etcd", "master"]
}

# Reached as a user who is not root.
host "wudang" {
  address = "10.88.0.12"
  roles   = ["etcd", "master"]

  ssh {
    user   = "operator"
    become = true
  }
}

host "emei" {
  address = "10.88.0.13"
  roles   = ["etcd", "master"]

  ssh {
    user   = "operator"
    become = true
  }
}

host "huashan" {
  address = "10.88.0.14"
  roles   = ["worker"]
}

host "hengshan" {
  address = "10.88.0.15"
  roles   = ["worker"]
}
