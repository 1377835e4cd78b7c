# Pools and hosts say what differs, also in groups of hosts.

variable "large" {
  default = ["b"]
}

cluster "c" {
  version       = "1.36.3"
  feature_gates = { AllAlpha = true }
}

kubelet {
  args     = { v = 1 }
  settings = { maxPods = 100, evictionHard = { "memory.available" = "100Mi", "nodefs.available" = "5%" }, featureGates = { AllBeta = true } }
}

runtime "docker" {
  log_max_file = 4

  settings = { debug = true, "shutdown-timeout" = 20 }

  proxy {
    http = "http://proxy.example.com:3128"
  }

  registry "docker.io" {
    mirrors = ["https://mirror.example.com"]
  }

  registry "registry.example.com" {
    username      = "puller"
    password_file = "password"
  }
}

pool "large" {
  batch  = "1"
  labels = { size = "large", "node-role.kubernetes.io/control-plane" = null }
  taints = ["size=large:NoSchedule"]

  kubelet {
    settings = { maxPods = 250, evictionHard = { "memory.available" = "1Gi" }, featureGates = { AllBeta = false } }
  }

  runtime {
    cgroup_driver = "cgroupfs"
    live_restore  = false
    settings      = { debug = false }

    registry "docker.io" {}

    registry "quay.io" {
      ca_file = "ca.pem"
    }
  }
}

pool "plain" {}

host "m" {
  address = "10.0.0.1"
  roles   = ["etcd", "master"]
  pool    = "large"
}

host "n" {
  address = "10.0.0.2"
  roles   = ["container"]
  pool    = "plain"

  runtime {
    proxy {}
  }
}

host "w" {
  for_each = { a = 2, b = 3 }
  address  = cidrhost("10.0.0.0/24", 10 + each.value)
  roles    = ["worker"]
  pool     = contains(var.large, each.key) ? "large" : null
  labels   = { size = null, name = each.key }

  kubelet {
    args = { v = each.value }
  }

  runtime {
    log_max_size = "1m"
    log_max_file = 1
  }
}

host "x" {
  address = "10.0.0.30"
  roles   = ["worker"]
  pool    = "plain"
  taints  = []
}
