# Three nodes in two zones: for the examples of docs/guides/steps.md and docs/guides/air-gapped.md.

cluster "steps" {
  version = "1.37.3"
}

network "routes" {}

dns {
  upstreams = []
}

host "emei" {
  address = "10.89.0.10"
  roles   = ["etcd", "master"]
  labels  = { zone = "south" }
}

host "huashan" {
  address = "10.89.0.11"
  roles   = ["worker"]
  labels  = { zone = "north" }
}

host "hengshan" {
  address = "10.89.0.12"
  roles   = ["worker"]
  labels  = { zone = "north" }
}
