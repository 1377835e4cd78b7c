# One control-plane node and one worker, for the checks of status and plan.

cluster "health" {
  version = "1.37.3"
}

network "routes" {}

dns {
  upstreams = ["none"]
}

host "master" {
  address = "10.93.0.11"
  roles   = ["etcd", "master"]
}

host "worker" {
  address = "10.93.0.14"
  roles   = ["worker"]
}
