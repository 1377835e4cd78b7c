# A master and a worker with a life before: for what keeps pods from being used.

cluster "usable" {
  version = "1.37.3"
}

network "routes" {}

dns {
}

host "shaolin" {
  address = "10.93.0.11"
  roles   = ["etcd", "master"]
}

host "huashan" {
  address = "10.93.0.14"
  roles   = ["worker"]
  labels  = { zone = "north" }
  taints  = ["own=yes:PreferNoSchedule"]

  kubelet {
    settings = {
      evictionHard                     = { "nodefs.available" = "10%" }
      evictionPressureTransitionPeriod = "5s"
    }
  }
}
