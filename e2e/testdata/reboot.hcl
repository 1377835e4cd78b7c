# Three control-plane nodes with a VIP, and two workers. One worker is behind a bastion.

cluster "wuxia" {
  version  = "1.37.3"
  endpoint = "kubernetes.default.svc:8443"
}

network "routes" {}

load_balancer "nginx" {
  hosts = ["wudang", "emei"]
  vip   = "10.88.0.40"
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
  roles   = ["etcd", "master"]
}

host "huashan" {
  address = "10.88.0.14"
  roles   = ["worker"]

  ssh {
    user   = "operator"
    become = true
  }
}

host "hengshan" {
  address = "10.88.0.15"
  roles   = ["worker"]

  ssh {
    bastion {
      address     = "10.88.0.11"
      user        = "root"
      key_file    = "${var.lab}/id_ed25519"
      known_hosts = "${var.lab}/known_hosts"
    }
  }
}
