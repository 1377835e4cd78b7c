cluster "c" {
  version = "1.37.3"
}

host "a" {
  address = "10.0.0.1"
  roles   = ["etcd", "control-plane"]
  taints  = []
}

rollout {
  check "empty" {}

  check "both" {
    kind = "Volume"
    run  = "true"
  }

  check "never" {
    when = []
    run  = "true"
  }

  check "syntax" {
    api_version = "Longhorn"
    kind        = "volumes"
    condition   = "volume.status == 'healthy'"
  }

  check "type" {
    api_version = "v1"
    kind        = "Pod"
    condition   = "node + '-1'"
  }
}
