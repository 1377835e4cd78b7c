# A scheduler with a configuration file ignores some flags.
cluster "lab" {
  version = "1.36.3"
}

scheduler {
  args = { config = "/etc/scheduler.yaml", kube-api-qps = 100 }

  file "/etc/scheduler.yaml" { source = "scheduler.yaml" }
  mount "/usr/local/bin" {}
}

host "kunlun" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
}
