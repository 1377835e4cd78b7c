# One control-plane node, and four workers in two zones, at the previous minor version.

cluster "wuxia" {
  version = "1.36.3"
}

etcd {
  version = "3.6.16"
}

network "routes" {}

dns {
  upstreams = []
}

rollout {
  workers          = "3"
  drain_timeout    = "90s"
  recovery_timeout = "3m"

  check "database" {
    when        = ["after"]
    api_version = "apps/v1"
    kind        = "StatefulSet"
    condition   = "object.status.readyReplicas == object.spec.replicas"
  }

  check "log" {
    run = "echo \"$KINSTALL_NODE\" >>/var/checked"
  }
}

host "shaolin" {
  address = "10.88.0.11"
  roles   = ["etcd", "control-plane"]
}

host "worker" {
  for_each = { huashan = ["12", "north"], kunlun = ["13", "north"], taishan = ["14", "north"], wudang = ["15", "south"] }
  name     = each.key
  address  = "10.88.0.${each.value[0]}"
  roles    = ["worker"]
  labels   = { "topology.kubernetes.io/zone" = each.value[1] }
}
