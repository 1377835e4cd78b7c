cluster "c" {
  version       = "1.36.3"
  feature_gates = { ExtendWebSocketsToKubelet = true }
}

host "a" {
  address = "10.1.0.1"
  roles   = ["etcd", "master"]
}

runtime "docker" {}
