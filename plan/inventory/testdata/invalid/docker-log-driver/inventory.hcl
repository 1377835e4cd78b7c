cluster "c" {
  version = "1.37.3"
}

runtime "docker" {
  settings = { log-driver = "journald" }
}

host "a" {
  address = "10.1.0.1"
  roles   = ["etcd", "control-plane"]
}

host "b" {
  address = "10.1.0.2"
  roles   = ["worker"]
}

host "readable" {
  address = "10.1.0.3"
  roles   = ["worker"]

  runtime {
    settings = { log-driver = "json-file" }
  }
}

host "no-kubelet" {
  address = "10.1.0.4"
  roles   = ["container"]

  runtime {
    settings = { log-driver = "local" }
  }
}
