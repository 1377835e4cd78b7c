# File and mount blocks with overlapping paths and other mistakes.
cluster "lab" {
  version = "1.36.3"
}

api_server {
  args = {
    "tracing-config-file"         = "/srv/api/tracing.yaml"
    "egress-selector-config-file" = "/srv/one/inner"
  }

  file "/etc/kubernetes/pki/extra.crt" { source = "extra.crt" }
  file "/srv/api/inner" { source = "inner" }
  mount "/srv/api" {}
  mount "/srv/one" { type = "file" }
  mount "/var/log" { writable = true }
  mount "/run/signer.sock" {
    type   = "socket"
    create = true
  }
}

controller_manager {
  args          = { cloud-config = "/etc/cloud.conf" }
  extra_volumes = []

  file "cloud.conf" { source = "cloud.conf" }
  file "/etc/twice" { source = "a" }
  file "/etc/twice" { source = "b" }
  file "/etc/nothing" {}
  mount "/srv/data" {
    host_path = "/srv/../etc"
    type      = "Directory"
    read_only = true
  }
}

scheduler {
  args = { config = "/srv/scheduler.yaml" }

  mount "/srv/scheduler.yaml" { type = "file" }
}

host "kunlun" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
}
